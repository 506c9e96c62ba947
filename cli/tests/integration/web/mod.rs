//! Web apps on a demo mesh, with curl as the client.
mod idempotency;
mod overload;
mod privacy;
mod proxy;

use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::common::{
    hedge::{Demo, control},
    nodes::eventually,
    root,
};

/// The probe component, deployed with its home in Europe.
struct Probe<'a> {
    demo: &'a Demo,
    name: &'a str,
    host: String,
}

/// A way to an app: through one node's edge, in one HTTP version.
#[derive(Clone, Debug)]
struct Client {
    edge: String,
    host: String,
    version: &'static str,
}

struct Pending(Child);

#[derive(Debug)]
struct Response {
    status: u16,
    headers: Value,
    body: String,
}

impl<'a> Probe<'a> {
    fn deploy(demo: &'a Demo, name: &'a str, instances: usize, sections: &str) -> Self {
        let component = root().join("examples/fixtures/probe/probe.wasm");
        let manifest = format!(
            "app = '{name}'\ncomponent.path = '{}'\nplace.home = ['FR', 'DE', 'BE']\nscale.min = {instances}\n{sections}",
            component.display()
        );
        demo.person.has("probe.toml", manifest);
        let deployed = demo.person.asks(&["deploy", "probe.toml", "--node", control(outsider(demo))]);
        let probe = Self { demo, name, host: deployed["host"].as_str().unwrap().to_owned() };
        eventually("all instances run", || probe.hosts().len() == instances);
        eventually("every edge routes it", || probe.clients().iter().all(|client| client.get("/").status == 200));
        probe
    }

    fn status(&self) -> Value {
        self.demo.person.asks(&["status", self.name, "--node", control(outsider(self.demo))])
    }

    fn hosts(&self) -> Vec<&'a Value> {
        let status = self.status();
        let running = status["instances"].as_array().unwrap().iter().filter(|it| it["state"] == "running");
        running.map(|it| self.demo.node(it["node_id"].as_str().unwrap())).collect()
    }

    fn client(&self, node: &Value) -> Client {
        Client { edge: node["edge"].as_str().unwrap().to_owned(), host: self.host.clone(), version: "--http1.1" }
    }

    /// A local and a forwarding edge, each over HTTP/1.1 and HTTP/2.
    fn clients(&self) -> Vec<Client> {
        let both = |client: Client| [client.clone(), Client { version: "--http2-prior-knowledge", ..client }];
        [self.hosts()[0], outsider(self.demo)].into_iter().flat_map(|node| both(self.client(node))).collect()
    }
}

/// The node that holds nothing of the probe.
fn outsider(demo: &Demo) -> &Value {
    demo.nodes().iter().find(|node| node["jurisdiction"] == "CN").unwrap()
}

impl Client {
    fn start(&self, path: &str, options: &[&str]) -> Pending {
        curl(
            &[
                &[self.version, "--connect-to", &format!("::{}", self.edge), &format!("http://{}{path}", self.host)],
                options,
            ]
            .concat(),
        )
    }

    fn send(&self, path: &str, options: &[&str]) -> Response {
        self.start(path, options).finish()
    }

    fn get(&self, path: &str) -> Response {
        self.send(path, &[])
    }

    fn await_value(&self, key: &str, value: &str) {
        eventually(&format!("{key} is {value}"), || self.get(&format!("/get/0/{key}")).body == value);
    }

    fn open_gate(&self, key: &str) {
        assert_eq!(self.get(&format!("/add/0/{key}-go")).status, 200);
    }
}

fn curl(options: &[&str]) -> Pending {
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--noproxy",
        "*",
        "--max-time",
        "120",
        "--write-out",
        "%{stderr}%{http_code} %{header_json}",
    ])
    .args(options);
    Pending(curl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
}

impl Pending {
    fn finish(self) -> Response {
        let output = self.0.wait_with_output().unwrap();
        let (status, headers) = str::from_utf8(&output.stderr).unwrap().split_once(' ').unwrap();
        let body = String::from_utf8_lossy(&output.stdout).into_owned();
        Response { status: status.parse().unwrap(), headers: serde_json::from_str(headers).unwrap(), body }
    }

    fn hang_up(mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}
