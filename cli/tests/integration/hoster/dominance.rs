use std::{thread::sleep, time::Duration};

use super::Hoster;
use crate::common::nodes::within;

#[test]
#[ignore = "slow: .ci/full hosting"]
fn a_founders_excess_moves_with_its_data_once_there_are_four_operators() {
    let a = Hoster::founder("");
    let apps = ["one", "two", "three", "four", "five", "six", "seven"].map(|app| (app, a.deploy(app, "voters = 1")));
    for (app, host) in &apps {
        a.sign(host, app);
    }
    let others = ["b", "c", "d"].map(|name| a.recruit(name));
    within(Duration::from_mins(30), "the founder leads at most three of the seven apps", || {
        sleep(Duration::from_secs(2));
        others.iter().flat_map(Hoster::apps).filter(|app| app["replica"] == "leader").count() >= 4
    });
    let mut events = String::new();
    for (app, host) in &apps {
        others[0].serves(host, app);
        events += &a.attempt(&format!("events {app}")).out;
    }
    println!("{events}{}", a.attempt("mesh status").out);
    assert!(events.contains("exceeds the charter's cap"));
}
