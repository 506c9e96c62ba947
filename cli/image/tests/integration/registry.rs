use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    process::Child,
    thread,
    time::Duration,
};

use bocage_image::Event;
use data_encoding::{BASE64, BASE64URL_NOPAD};
use serde_json::{Value, json};

use crate::{Home, corrupt, fails, sha256};

const LOGIN: &str = "tenant:secret";
const HTPASSWD: &str = "tenant:$2b$04$Zchn8Hcw1ApMotB0V.SItudoxdbbRsHwxV6fm9NzSs7uk4REXhj9i";

struct Registry {
    process: Child,
    address: String,
}

impl Registry {
    /// Serves the layout's only image as `library/shop:latest`.
    fn start(home: &Home, auth: &Value) -> Self {
        let storage = json!({"filesystem": {"rootdirectory": home.path("registry")}});
        home.write(
            "registry.yml",
            json!({"version": "0.1", "storage": storage, "http": {"addr": "127.0.0.1:0"}, "auth": auth}).to_string(),
        );
        let log = File::create(home.path("log")).unwrap();
        let process = home
            .command("docker-registry")
            .args(["serve", "registry.yml"])
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        let mut registry = Self { process: process.unwrap(), address: String::new() };
        while registry.address.is_empty() {
            thread::sleep(Duration::from_millis(50));
            let log = fs::read_to_string(home.path("log")).unwrap();
            assert!(registry.process.try_wait().unwrap().is_none(), "{log}");
            registry.address =
                log.split_once("listening on ").and_then(|it| it.1.split_once('"')).unwrap_or_default().0.into();
        }
        home.sh(&format!(
            "skopeo copy --all --dest-tls-verify=false --dest-creds {LOGIN} oci:shop {}",
            registry.image()
        ));
        registry
    }

    fn image(&self) -> String {
        format!("docker://{}/library/shop", self.address)
    }

    fn log_in(&self, home: &Home, file: &str, login: &str) {
        home.write(file, json!({"auths": {&self.address: {"auth": BASE64.encode(login.as_bytes())}}}).to_string());
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

fn serve(handle: impl FnOnce(TcpStream) + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let handle = handle.clone();
            thread::spawn(move || handle(stream));
        }
    });
    address
}

/// The offsets reported since the last call.
fn offsets(home: &Home) -> Vec<u64> {
    let offset = |event| if let Event::Downloading { done_bytes, .. } = event { Some(done_bytes) } else { None };
    home.events.lock().unwrap().drain(..).filter_map(offset).collect()
}

#[test]
fn indexes_pins_and_mirrors_resolve() {
    let mut home = Home::with_image();
    let local = home.pull("oci:shop").unwrap().image;
    home.make_index();
    let registry = Registry::start(&home, &Value::Null);
    let name = registry.image();
    assert_eq!(home.pull(&name).unwrap().image.digest, local.digest);
    assert_eq!(home.pull(&format!("{name}:moved@{}", local.digest)).unwrap().image.layers, local.layers);
    home.sh(&format!("skopeo --override-arch amd64 copy -f v2s2 --dest-tls-verify=false oci:shop {name}:docker"));
    home.set("BOCAGE_REGISTRY_MIRROR", &registry.address);
    assert_eq!(home.pull("shop:docker").unwrap().image.config, local.config);

    fails(home.pull("shop:v9"), "image-not-found", "library/shop with tag v9");
    fails(home.pull(&format!("shop@{}", sha256(""))), "image-not-found", "with digest");
    home.architecture = "riscv64";
    assert_eq!(fails(home.pull(&name), "image-architecture", "linux/arm64, not").architectures, ["amd64", "arm64"]);
}

#[test]
fn the_cache_is_shared_resumed_and_repaired() {
    let home = Home::with_image();
    let registry = Registry::start(&home, &Value::Null);
    let pull = || home.pull(&registry.image());
    let [first, second] =
        thread::scope(|scope| [scope.spawn(pull), scope.spawn(pull)].map(|it| it.join().unwrap().unwrap()));
    assert_eq!(first, second);
    assert_eq!(offsets(&home).iter().filter(|it| **it == 0).count(), 2, "each layer is downloaded once");

    File::options().write(true).open(&first.files[0]).unwrap().set_len(5_000).unwrap();
    assert_eq!((&pull().unwrap(), offsets(&home)[0]), (&first, 5_000));
    corrupt(&first.files[0]);
    assert_eq!((&pull().unwrap(), offsets(&home)[0]), (&first, 0));

    corrupt(&first.files[0]);
    let hex = first.image.layers[0].digest.hex();
    corrupt(&home.path(&format!("registry/docker/registry/v2/blobs/sha256/{}/{hex}/data", &hex[..2])));
    fails(pull(), "image-digest", hex);
}

#[test]
fn a_download_survives_broken_connections() {
    let home = Home::with_image();
    let registry = Registry::start(&home, &Value::Null);
    let upstream = registry.address.clone();
    let flaky = serve(move |client| {
        let server = TcpStream::connect(upstream).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| io::copy(&mut &client, &mut &server));
            _ = io::copy(&mut (&server).take(40_000), &mut &client);
            _ = client.shutdown(Shutdown::Both);
        });
    });
    assert!(home.pull(&format!("{flaky}/library/shop")).unwrap().image.layers[0].size_bytes > 120_000);
}

#[test]
fn a_dead_or_silent_registry_is_named() {
    let mut home = Home::new();
    home.set("BOCAGE_REGISTRY_TIMEOUT", "1");
    let dead = serve(drop);
    fails(home.pull(&format!("{dead}/shop")), "registry-unreachable", &dead);
    let silent = serve(|mut client| _ = io::copy(&mut client, &mut io::sink()));
    fails(home.pull(&format!("{silent}/shop")), "registry-unreachable", "timed out");
}

#[test]
fn basic_auth_uses_podmans_and_dockers_logins() {
    let home = Home::with_image();
    home.write("htpasswd", HTPASSWD);
    let registry = Registry::start(&home, &json!({"htpasswd": {"realm": "test", "path": "htpasswd"}}));
    fails(home.pull(&registry.image()), "registry-auth", "without credentials");
    home.write(".docker/config.json", r#"{"credsStore": "not-installed"}"#);
    fails(home.pull(&registry.image()), "registry-auth", "credential helper");
    home.sh(&format!("skopeo login --tls-verify=false -u tenant -p secret {}", registry.address));
    assert_eq!(home.pull(&registry.image()).unwrap().files.len(), 2);
    registry.log_in(&home, ".docker/config.json", "tenant:wrong");
    fails(home.pull(&registry.image()), "registry-auth", ".docker/config.json");
}

#[test]
fn token_auth_exchanges_the_login() {
    let home = Home::with_image();
    let certificate = home.sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout key -out cert
        openssl x509 -in cert -outform der | base64 -w0");
    let access = json!([{"type": "repository", "name": "library/shop", "actions": ["pull", "push"]}]);
    let claims = json!({"iss": "test", "aud": "test", "exp": u32::MAX, "access": access});
    let signed = [json!({"alg": "RS256", "x5c": [certificate]}), claims]
        .map(|it| BASE64URL_NOPAD.encode(it.to_string().as_bytes()))
        .join(".");
    let signature =
        home.sh(&format!("printf {signed} | openssl dgst -sha256 -sign key | basenc --base64url -w0 | tr -d ="));
    let granted = format!("200 OK\r\n\r\n{}", json!({"token": format!("{signed}.{signature}")}));
    let issuer = serve(move |mut client| {
        let head: String =
            BufReader::new(&client).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let response =
            if head.contains(&BASE64.encode(LOGIN.as_bytes())) { &granted } else { "401 Unauthorized\r\n\r\n" };
        _ = write!(client, "HTTP/1.0 {response}");
    });
    let token =
        json!({"realm": format!("http://{issuer}/"), "service": "test", "issuer": "test", "rootcertbundle": "cert"});
    let registry = Registry::start(&home, &json!({"token": token}));
    fails(home.pull(&registry.image()), "registry-auth", "docker login");
    registry.log_in(&home, ".docker/config.json", LOGIN);
    assert_eq!(home.pull(&registry.image()).unwrap().files.len(), 2);
}
