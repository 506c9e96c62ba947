use bocage_image::{Reference, parse_config};
use bocage_workload::{Compression, ImageConfig};

use crate::{Home, corrupt, fails, sha256};

#[test]
fn every_format_gives_the_same_image() {
    let home = Home::with_image();
    home.sh("skopeo copy oci:shop:v1 oci-archive:oci.tar:v1; skopeo copy oci:shop:v1 docker-archive:old.tar:shop:v1
        skopeo copy docker-archive:old.tar --dest-compress-format zstd oci:zstd:v1; gzip -1k old.tar
        cp -r shop new; echo [] > new/manifest.json; tar czf new.tgz -C new .
        mkdir old; tar xf old.tar -C old; chmod -R u+w old; cd old
        for link in */layer.tar; do sed -i s,$(basename $(readlink $link)),$link, manifest.json; done
        tar cf ../links.tar .");
    let config = ImageConfig {
        command: vec!["httpd".into()],
        env: vec![("A".into(), "b=c".into())],
        user: Some("7".into()),
        exposed_ports: vec![8080],
        volumes: vec!["/data".into()],
        ..ImageConfig::default()
    };
    for (text, compression) in [
        ("oci:shop", Compression::Gzip),
        ("oci:~/shop:v1", Compression::Gzip),
        ("oci:zstd", Compression::Zstd),
        ("oci-archive:oci.tar:v1", Compression::Gzip),
        ("docker-archive:new.tgz", Compression::Gzip),
        ("docker-archive:old.tar:shop:v1", Compression::None),
        ("docker-archive:old.tar.gz", Compression::None),
        ("docker-archive:links.tar", Compression::None),
    ] {
        let image = home.pull(text).unwrap().image;
        assert_eq!(
            (&image.config, image.layers.len(), image.layers[0].compression),
            (&config, 2, compression),
            "{text}"
        );
        assert_eq!(image.layers[0].unpacked_bytes, home.path("base.tar").metadata().unwrap().len());
    }
}

#[test]
fn corruption_is_caught_after_a_successful_scan() {
    let home = Home::with_image();
    home.sh("skopeo copy oci:shop:v1 docker-archive:shop.tar");
    let saved = home.pull("docker-archive:shop.tar").unwrap();
    for entry in home.path("cache/layers-v1").read_dir().unwrap() {
        corrupt(&entry.unwrap().path());
    }
    assert_eq!(home.pull("docker-archive:shop.tar").unwrap(), saved);
    corrupt(&home.path("shop.tar"));
    fails(home.pull("docker-archive:shop.tar"), "image-digest", "layer 1 of 2");
    home.sh("truncate -s 9000 shop.tar");
    fails(home.pull("docker-archive:shop.tar"), "image-invalid", "truncated");

    let resolved = home.pull("oci:shop").unwrap();
    corrupt(&resolved.files[0]);
    fails(home.pull("oci:shop"), "image-digest", resolved.image.layers[0].digest.hex());
    corrupt(&home.path("shop/blobs").join(resolved.image.digest.replace(':', "/")));
    fails(home.pull("oci:shop"), "image-digest", &resolved.image.digest);
}

#[test]
fn mistakes_list_what_is_available() {
    let mut home = Home::with_image();
    fails(home.pull("oci:typo"), "image-not-found", "does not exist");
    fails(home.pull("oci:shop:v2"), "image-not-found", "it has: v1");
    fails(home.pull("docker-archive:base.tar"), "image-invalid", "docker save");
    fails(home.pull("oci-archive:program"), "image-invalid", "not a valid tar");
    fails(home.pull(&format!("oci:shop@{}", sha256(""))), "image-digest", "pinned");
    home.write("bad/manifest.json", r#"[{"Config": "../page"}]"#);
    fails(home.pull("docker-archive:bad"), "image-unsafe", "../page");
    home.architecture = "aarch64";
    assert_eq!(fails(home.pull("oci:shop"), "image-architecture", "`platform`").architectures, ["amd64"]);
    home.make_index();
    assert_eq!(home.pull("oci:shop").unwrap().image.architecture, "arm64");
}

#[test]
fn short_names_mean_docker_hub() {
    for (text, whole) in
        [("nginx", "library/nginx:latest"), ("docker://a/b:1", "a/b:1"), ("docker:27", "library/docker:27")]
    {
        assert!(matches!(text.parse(), Ok(Reference::Registry(name)) if name.whole() == format!("docker.io/{whole}")));
    }
    for text in ["", "Nginx", "nginx:", "a b", "nginx@sha256:12", "docker-daemon:--help"] {
        fails(text.parse::<Reference>(), "image-reference", "NAME[:TAG]");
    }
}

#[test]
fn null_and_empty_fields_are_unset() {
    let json = br#"{"config": {"Cmd": null, "User": "", "Volumes": null, "Healthcheck": {"Test": ["NONE"]}}}"#;
    assert_eq!(parse_config(json), Ok(ImageConfig::default()));
}
