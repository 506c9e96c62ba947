//! A hoster empties a node and leaves: others take over while a client writes, and the node does not come back by itself. Instances that their tenant
//! no longer wants go as gently.
use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use crate::common::{
    hedge::{Demo, control},
    nodes::{await_writes, eventually},
};
use serde_json::Value;

/// Cells agree on the rules that know of draining within this.
const AGREED_MAX: Duration = Duration::from_mins(2);

fn curl(args: &[&str]) -> Result<String, String> {
    let ran = Command::new("curl").args(["--silent", "--show-error", "--max-time", "10"]).args(args).output();
    let output = ran.expect("this test needs curl: apt-get install curl");
    let out = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(out) } else { Err(format!("{out}{}", String::from_utf8_lossy(&output.stderr))) }
}

/// Acknowledged entries, and failures.
type Written = (Vec<(u64, String)>, Vec<String>);

struct Writer {
    thread: thread::JoinHandle<Written>,
    /// Requests that have completed, successfully or not.
    completed: Arc<AtomicUsize>,
}

/// Signs the book again and again.
fn writer(url: String, stop: Arc<AtomicBool>) -> Writer {
    let completed = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&completed);
    let thread = thread::spawn(move || {
        let (mut acknowledged, mut failed) = (Vec::new(), Vec::new());
        let mut number = 0;
        while !stop.load(Ordering::Relaxed) {
            number += 1;
            let text = format!("entry {number} by {:?}", thread::current().id());
            let key = format!("Idempotency-Key: {text}");
            match curl(&["--fail-with-body", "-H", &key, "--data-binary", &text, &url]) {
                Ok(answer) => {
                    let id = serde_json::from_str::<Value>(&answer).unwrap()["id"].as_u64().unwrap();
                    acknowledged.push((id, text));
                }
                Err(why) => failed.push(format!("{text}: {why}")),
            }
            counter.fetch_add(1, Ordering::Relaxed);
            thread::sleep(Duration::from_millis(20));
        }
        (acknowledged, failed)
    });
    Writer { thread, completed }
}

fn entries(url: &dyn Fn(u64) -> String) -> Vec<(u64, String)> {
    let mut all: Vec<(u64, String)> = Vec::new();
    loop {
        let after = all.last().map_or(0, |(id, _)| *id);
        let page: Vec<Value> = serde_json::from_str(&curl(&["--fail", &url(after)]).unwrap()).unwrap();
        if page.is_empty() {
            return all;
        }
        all.extend(page.iter().map(|it| (it["id"].as_u64().unwrap(), it["text"].as_str().unwrap().to_owned())));
    }
}

#[test]
fn a_node_that_leaves_is_relieved_under_load_and_does_not_come_back_by_itself() {
    let demo = Demo::start("hedge");
    let began = Instant::now();
    let status = loop {
        let status = demo.status(&demo.nodes()[0]);
        if status["cells"][0]["rules"].as_u64() >= Some(3) {
            break status;
        }
        assert!(began.elapsed() < AGREED_MAX, "the members do not say that they know of draining: {status}");
        thread::sleep(Duration::from_millis(500));
    };
    let leader = status["cells"][0]["leader"].as_str().unwrap();
    let leaves = demo.nodes().iter().find(|node| node["node_id"] == leader).unwrap();
    let stays = demo.nodes().iter().find(|node| node["node_id"] != leader).unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let writing = writer(demo.url(stays, "/entries"), Arc::clone(&stop));

    let dir = leaves["dir"].as_str().unwrap();
    let left = demo.person.asks(&["node", "leave", "--dir", dir, "--deadline", "2m"]);
    assert_eq!((&left["stage"], &left["node_id"]), (&"empty".into(), &leaves["node_id"]), "{left}");
    let proof = &left["handed_over"][0];
    assert_eq!((proof["app"].as_str(), &proof["problem"]), (Some("guestbook"), &Value::Null), "{left}");
    assert_eq!(proof["voters"].as_array().unwrap().len(), 3, "{left}");
    assert!(!proof["voters"].as_array().unwrap().contains(&leaves["node_id"]), "{left}");
    assert!(!proof["instances"].as_array().unwrap().contains(&leaves["node_id"]), "{left}");
    let pid = leaves["pid"].as_u64().unwrap();
    let began = Instant::now();
    while std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty()) {
        assert!(began.elapsed() < Duration::from_secs(20), "the process of a node that has left ends");
        thread::sleep(Duration::from_millis(50));
    }
    await_writes(&writing.completed, 50);
    stop.store(true, Ordering::Relaxed);
    let (acknowledged, failed) = writing.thread.join().unwrap();
    assert_eq!(failed, Vec::<String>::new(), "of {} writes", acknowledged.len());
    assert!(acknowledged.len() > 20, "{}", acknowledged.len());
    let found = entries(&|after| demo.url(stays, &format!("/entries?after={after}")));
    for entry in &acknowledged {
        assert!(found.contains(entry), "{entry:?} was acknowledged and is lost");
    }
    let mut texts: Vec<_> = found.iter().map(|(_, text)| text).collect();
    texts.sort_unstable();
    texts.dedup();
    assert_eq!(texts.len(), found.len(), "an entry is there twice");

    demo.person.types(&["node", "run", "--dir", dir]).failed(4, &["error[left]", "left.json", "node drain --undo"]);
    the_next_one_is_refused_for_nobody_could_take_over(&demo, stays);
}

/// The two that were no longer wanted ran on, and were paid for.
#[test]
fn an_app_shrinks_under_load_without_a_failed_write_and_grows_as_far_as_there_are_hosts() {
    let demo = Demo::start("ebb");
    let node = &demo.nodes()[0];
    let at_home = || {
        let status = demo.status(node);
        let instances = status["instances"].as_array().expect("an app lists its instances");
        instances.iter().filter(|instance| instance["away"] == false).count()
    };
    assert_eq!(at_home(), 3);
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> =
        demo.nodes().iter().map(|edge| writer(demo.url(edge, "/entries"), Arc::clone(&stop))).collect();
    demo.person.asks(&["scale", "guestbook", "--min", "1", "--node", control(node)]);
    let began = Instant::now();
    eventually("one instance is left at home", || at_home() == 1);
    println!("two of three instances have ended after {:.1?}", began.elapsed());
    for writer in &writers {
        await_writes(&writer.completed, 5);
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        let (acknowledged, failed) = writer.thread.join().expect("a writer does not panic");
        println!("{} writes through one edge", acknowledged.len());
        assert!(failed.is_empty() && !acknowledged.is_empty(), "{failed:?}");
    }

    let began = Instant::now();
    demo.person.asks(&["scale", "guestbook", "--min", "4", "--node", control(node)]);
    println!("three more run after {:.1?}", began.elapsed());
    assert_eq!(at_home(), 4);
    let beyond = demo.person.types(&["scale", "guestbook", "--min", "5", "--node", control(node)]);
    beyond.failed(7, &["error[too-few]", "only 4 of 5"]);
    assert!(demo.person.types(&["status", "guestbook", "--node", control(node)]).out.contains("only 4 of 5"));
}

/// Its write was fenced; and whoever came later waited ten seconds, to be told to try again.
#[test]
fn an_app_that_is_stopped_ends_the_request_that_it_has_begun_and_tells_later_ones_so() {
    let demo = Demo::start("pause");
    let node = &demo.nodes()[0];
    let states = || -> Vec<Value> {
        let status = demo.status(node);
        status["instances"].as_array().into_iter().flatten().map(|instance| instance["state"].clone()).collect()
    };
    // A body of unknown length is passed on as it comes: this request is under way until its input ends.
    let url = demo.url(node, "/entries");
    let mut upload = Command::new("curl")
        .args(["--silent", "--verbose", "--fail-with-body", "--expect100-timeout", "60", "--max-time", "60"])
        .args(["--request", "POST", "--upload-file", "-", &url])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("curl is installed");
    let mut told = BufReader::new(upload.stderr.take().expect("it is piped")).lines().map_while(Result::ok);
    assert!(told.any(|line| line.contains("100 Continue")), "no instance has asked for the body");
    demo.person.asks(&["scale", "guestbook", "--min", "0", "--max", "0", "--node", control(node)]);
    eventually("no instance takes requests", || !states().contains(&"running".into()));
    upload.stdin.take().expect("it is piped").write_all(b"last words").expect("curl reads on");
    let answer = upload.wait_with_output().expect("curl ends");
    assert!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stdout));

    eventually("all instances have ended", || states().is_empty());
    for edge in demo.nodes() {
        let refusal = curl(&[&demo.url(edge, "/entries")]).expect("the edge answers");
        assert!(refusal.contains("guestbook is stopped"), "{refusal}");
    }
    demo.person.asks(&["scale", "guestbook", "--min", "1", "--max", "1", "--node", control(node)]);
    for edge in demo.nodes() {
        assert!(curl(&["--fail", &demo.url(edge, "/entries")]).is_ok_and(|book| book.contains("last words")));
    }
}

/// Four nodes are left, one of them away: three homes for three votes.
fn the_next_one_is_refused_for_nobody_could_take_over(demo: &Demo, through: &Value) {
    let status = demo.status(through);
    let replicas = status["cells"][0]["replicas"].as_array().unwrap();
    let voter = replicas.iter().find(|replica| replica["role"] == "voter").unwrap();
    let node = demo.nodes().iter().find(|node| node["node_id"] == voter["node_id"]).unwrap();
    let dir = node["dir"].as_str().unwrap();
    let refused = demo.person.types(&["node", "drain", "--dir", dir, "--deadline", "3s"]);
    refused.failed(7, &["error[not-drained]", "guestbook", "--as-crash", "--undo"]);
    let shown = demo.person.asks(&["node", "status", "--dir", dir]);
    assert!(shown["draining_since_ms"].as_u64().is_some() && shown["offer"].is_object(), "{shown}");
    let taken = demo.person.asks(&["node", "drain", "--dir", dir, "--deadline", "1s", "--as-crash"]);
    assert_eq!((taken["stage"].as_str(), taken["may_stop"].as_bool()), (Some("as-crash"), Some(true)), "{taken}");
    let undone = demo.person.asks(&["node", "drain", "--dir", dir, "--undo"]);
    assert_eq!(undone["stage"].as_str(), Some("not"), "{undone}");
    assert!(demo.person.asks(&["node", "status", "--dir", dir])["draining_since_ms"].is_null());

    let control = through["control"].as_str().expect("the demo names each node's control");
    demo.person.asks(&["rm", "guestbook", "--yes", "--node", control]);
    let emptied = demo.person.asks(&["node", "drain", "--dir", dir, "--deadline", "1m"]);
    assert_eq!(emptied["stage"].as_str(), Some("empty"), "nobody needs what an ended app has left: {emptied}");
}
