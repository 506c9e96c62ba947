//! Claims, shares and `whatif` on the demo.

mod claims;
mod whatif;

use std::{
    fmt::Debug,
    process::Command,
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::common::{hedge::Demo, root};

/// The deadline for gossip, failover or a move.
const SETTLE_MAX: Duration = Duration::from_mins(3);

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn node<'a>(demo: &'a Demo, operator: &str) -> &'a Value {
    demo.nodes().iter().find(|node| node["operator"] == operator).unwrap()
}

fn operator_id(demo: &Demo, name: &str) -> String {
    let find = || items(&demo.ask("mesh status")["operators"]["shares"]).iter().find(|it| it["name"] == name).cloned();
    text(&settle(find, Option::is_some).unwrap()["id"])
}

/// Writes `APP.toml` for a guestbook with these further keys.
fn manifest(demo: &Demo, app: &str, keys: &str) {
    let path = root().join("examples/guestbook/guestbook.wasm");
    demo.person.has(&format!("{app}.toml"), format!("app = '{app}'\ncomponent.path = '{}'\n{keys}", path.display()));
}

fn curl(args: &[&str]) -> Option<String> {
    let output = Command::new("curl").args(["--silent", "--fail"]).args(args).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

/// Polls until the value is accepted, and shows the last one otherwise.
#[track_caller]
fn settle<T: Debug>(mut read: impl FnMut() -> T, accept: impl Fn(&T) -> bool) -> T {
    let began = Instant::now();
    loop {
        let value = read();
        if accept(&value) {
            return value;
        }
        assert!(began.elapsed() < SETTLE_MAX, "still {value:?}");
        std::thread::sleep(Duration::from_millis(300));
    }
}
