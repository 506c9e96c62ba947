use std::{fs, path::Path};

use bocage_image::{Build, Event, Source};
use bocage_workload::Probe;

use crate::{Home, fails};

const DOCKERFILE: &str = r#"FROM scratch AS app
COPY busybox /bin/sh
RUN echo $RANDOM$RANDOM > /stamp
COPY page /page
ARG GREETING
ENV GREETING=$GREETING
HEALTHCHECK --interval=5s CMD ["/bin/sh", "-c", "true"]
FROM app
COPY missing /
"#;

#[test]
fn a_rebuild_changes_only_the_changed_layer() {
    let mut home = Home::new();
    home.sh(r#"printf '[storage]\ndriver="vfs"\ngraphroot="%s/graph"\nrunroot="%s/run"' $PWD $PWD > storage.conf
        mkdir app; cp /bin/busybox app; echo one > app/page"#);
    home.set("CONTAINERS_STORAGE_CONF", home.path("storage.conf").to_str().unwrap());
    home.set("BUILDAH_ISOLATION", "chroot");
    let args = vec![("GREETING".into(), "a, b".into())];
    let build = Build { context: home.path("app"), dockerfile: None, target: Some("app".into()), args };
    let source = || Source::Build(build.clone());
    fails(home.resolve(source()), "build-failed", "Dockerfile does not exist");

    home.write("app/Dockerfile", DOCKERFILE);
    let first = home.resolve(source()).unwrap().image;
    assert!(matches!(&home.events.lock().unwrap()[0], Event::Building { tool } if tool != "docker"));
    assert!(first.config.env.contains(&build.args[0]));
    let check = first.config.healthcheck.unwrap();
    assert_eq!(
        (check.probe, check.interval_ms),
        (Probe::Command(["/bin/sh", "-c", "true"].map(Into::into).into()), 5_000)
    );

    home.write("app/page", "two");
    let second = home.resolve(source()).unwrap().image;
    assert_eq!(first.layers[..2], second.layers[..2]);
    assert_ne!(first.layers[2], second.layers[2]);
    let id = second.digest.trim_start_matches("sha256:");
    assert_eq!(home.pull(&format!("containers-storage:{id}")).unwrap().image.layers, second.layers);
    fails(home.pull("containers-storage:localhost/absent"), "image-not-found", "could not export");

    fails(home.resolve(Source::Build(Build { target: None, ..build.clone() })), "build-failed", "could not build");
    home.set("BOCAGE_BUILDER", "docker");
    fails(home.resolve(source()), "no-builder", "docker: ");
    fails(home.pull("docker-daemon:shop"), "no-builder", "Install or start docker");
}

/// The mock railpack ends as the real one does, with `docker load`.
#[test]
fn the_builders_work_with_only_podman_or_say_what_is_missing() {
    let mut home = Home::with_image();
    home.write("bin/railpack", "#!/bin/sh\ndocker load <~/image.tar");
    home.write("bin/podman", "#!/bin/sh\ncase $1 in load) /bin/cat >~/stored;; save) /bin/cat ~/stored;; esac");
    home.write("bin/pack", "#!/bin/sh\necho $* >~/call");
    home.write("app/index.js", "");
    home.sh("chmod +x bin/*; skopeo copy -q oci:shop:v1 docker-archive:image.tar");
    home.set("PATH", home.path("bin").to_str().unwrap());
    home.set("BUILDKIT_HOST", "mock");
    let build = Source::Build(Build { context: home.path("app"), ..Build::default() });
    assert_eq!(home.resolve(build.clone()).unwrap().image.layers.len(), 2);

    home.set("BUILDKIT_HOST", "");
    home.resolve(build.clone()).unwrap();
    assert!(fs::read_to_string(home.path("call")).unwrap().contains(" --docker-host=inherit "));
    home.set("DOCKER_HOST", "");
    if !Path::new("/var/run/docker.sock").exists() {
        fails(home.resolve(build), "no-builder", "podman system service");
    }
}

/// The builders and the engine are mocks, because the real ones need a registry.
#[test]
fn a_directory_without_a_dockerfile_goes_to_railpack_or_pack_without_its_secrets() {
    let mut home = Home::with_image();
    let builder = "#!/bin/sh\necho ${0##*/} $* >~/call; shift $(($# - 1)); cd $1; find . -type f >~/files; exit $FAIL";
    home.write("bin/pack", builder);
    home.write("bin/railpack", builder);
    home.write("bin/docker", "#!/bin/sh\n[ $1 = version ] || { grep -qF $2 ~/call && cat ~/image.tar; }");
    home.sh("chmod +x bin/*; skopeo copy -q oci:shop:v1 docker-archive:image.tar");
    for file in ["src/app.js", ".env", "src/.env.local", ".git/config", "config/master.key"] {
        home.write(&format!("app/{file}"), "");
    }
    home.set("PATH", &format!("{}:/usr/bin:/bin", home.path("bin").display()));
    let build = Build { context: home.path("app"), args: vec![("A".into(), "b".into())], ..Build::default() };
    for (buildkit, call) in [
        ("", "pack build --platform linux/amd64 --env=A=b localhost/bocage-build:"),
        ("mock", "railpack build --platform linux/amd64 --env=A=b --name localhost/bocage-build:"),
    ] {
        home.set("BUILDKIT_HOST", buildkit);
        assert_eq!(home.resolve(Source::Build(build.clone())).unwrap().image.layers.len(), 2);
        assert!(home.sh("cat call").starts_with(call));
        assert_eq!(home.sh("cat files").trim(), "./src/app.js");
    }
    let named = Build { dockerfile: Some("Dockerfile".into()), ..build.clone() };
    fails(home.resolve(Source::Build(named)), "build-failed", "Dockerfile does not exist");
    home.set("FAIL", "1");
    fails(home.resolve(Source::Build(build)), "build-failed", "bocage init");
}
