//! A tenant's apps reach each other at `APP.internal`, where the target allows it.

use super::image;
use crate::common::{
    hedge::Demo,
    nodes::{PATIENCE, Process, within},
    root,
};

struct Apps {
    python: String,
    mesh: Demo,
}

impl Apps {
    fn new() -> Self {
        Self { python: image("python"), mesh: Demo::isolated(3) }
    }

    fn write(&self, app: &str, mode: &str, settings: &str) {
        let image = &self.python;
        // A new modification time would make it another workload.
        if !self.mesh.path(app).exists() {
            self.mesh.has(&format!("{app}/s.py"), include_str!("../../images/sockets.py"));
        }
        self.mesh.has(
            &format!("{app}/compose.yaml"),
            format!(
                "x-bocage: {{public: false, {settings}}}\nservices:
  main: {{image: '{image}', command: python3 /s.py {mode}, volumes: ['./s.py:/s.py:ro'], mem_limit: 256m,
    pids_limit: 2000, stop_grace_period: 1m}}"
            ),
        );
    }

    fn deploy(&self, app: &str, mode: &str, settings: &str) {
        self.write(app, mode, settings);
        self.mesh.sh(&format!("bocage deploy {app}"));
    }

    fn run(&self, app: &str, arguments: &str) -> String {
        self.mesh.tries(&format!("bocage exec {app} -- python3 /s.py {arguments} 2>&1")).out
    }

    /// Its output goes to the file `out`.
    fn start(&self, app: &str, arguments: &str) -> Process {
        let script = format!("exec bocage exec {app} -- python3 /s.py {arguments} &>out");
        Process(self.mesh.shell(&script).spawn().unwrap())
    }
}

#[test]
fn only_a_listed_app_of_the_same_tenant_with_a_lease_connects() {
    let apps = Apps::new();
    let mesh = &apps.mesh;
    let allow = |callers: &str| apps.deploy("db", "serve", &format!("scale: {{min: 2}}, allow_from: [{callers}]"));
    allow("web");
    apps.deploy("web", "linger db.internal", "");
    within(PATIENCE, "both instances get connections", || apps.run("web", "spread db.internal") == "2\n");
    assert_eq!(apps.run("web", "reverse main.db.internal"), "True\n");

    mesh.sh("bocage --key other.key deploy web");
    let stranger = mesh.tries("bocage --key other.key exec web -- python3 /s.py spread db.internal 2>&1").out;
    assert!(stranger.contains("ConnectionResetError"), "{stranger}");

    let _held = apps.start("web", "hold db.internal");
    mesh.await_output("cat out", "open");
    mesh.sh("bocage exec db -- touch /tmp/same");
    allow("{app: web, to: 'main:7001'}");
    mesh.await_output("cat out", "reset");
    mesh.sh("bocage exec db -- ls /tmp/same");
    assert!(apps.run("web", "spread db.internal").contains("ConnectionResetError"));
    mesh.await_output("bocage logs web", "db.internal:7000 failed: db does not allow it: check the service and port");

    apps.write("db", "", "allow_from: [wbe, web]");
    let warnings = mesh.sh("bocage plan db 2>&1");
    assert!(warnings.contains("allow_from names wbe, but") && !warnings.contains("names web"), "{warnings}");
    mesh.sh("bocage configure db --allow-from other,web; bocage scale web --min 0 --max 0");
    mesh.await_output("bocage logs web", "db.internal:7000 failed: the calling instance has no lease");
}

#[test]
#[ignore = "opens a thousand connections"]
fn idle_and_stalled_connections_are_bounded_and_block_nothing_else() {
    let apps = Apps::new();
    let mesh = &apps.mesh;
    apps.deploy("db", "serve", "scale: {min: 3}, allow_from: [greedy, modest]");
    apps.deploy("greedy", "serve", "");
    let _crowd = apps.start("greedy", "crowd db.internal");
    mesh.await_output("cat out", "1024 ok");
    mesh.await_output("bocage logs greedy", "too many connections");
    // The deploy needs Raft on the same links.
    apps.deploy("modest", "serve", "");
    assert_eq!(apps.run("modest", "reverse db.internal"), "True\n");
}

#[test]
#[ignore = "starts containers and compiles a component"]
fn a_connection_wakes_its_target_and_components_and_sites_take_part() {
    let (busybox, mesh) = (image("busybox"), Demo::isolated(3));
    let deploy = |app: &str, rest: &str| {
        mesh.has(&format!("{app}/bocage.toml"), format!("app = '{app}'\nallow_from = ['pod', 'wasm']\n{rest}"));
        mesh.live(&format!("bocage deploy {app}"))
    };
    mesh.has("site/index.html", "a page");
    deploy("site", "site.path = '.'");
    deploy("pod", &format!("container.image = '{busybox}'\nscale = {{min = 0, cooldown = '2s'}}"));
    let wasm = root().join("examples/fixtures/exerciser/exerciser.wasm");
    let host = deploy("wasm", &format!("component.path = '{}'", wasm.display()));
    mesh.await_output("bocage status pod -o json", "\"parked\"");
    let fetched = mesh.get(0, &host, "/fetch?http://pod.internal/").unwrap();
    assert!(fetched.contains("hello"), "{fetched}");
    assert_eq!(mesh.sh("bocage exec pod -- wget -qO- site.internal"), "a page");
}
