//! Bills, earnings, invoices, settlement, budgets and suspension on the demo.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::common::{
    Person,
    hedge::{self, Demo},
    nodes::eventually,
};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn on<'a>(node: &'a Value, line: &'a str) -> Vec<&'a str> {
    [words(line), vec!["--dir", node["dir"].as_str().unwrap()]].concat()
}

fn micros(report: &Value, part: &str) -> u64 {
    report[format!("{part}_micros")].as_u64().unwrap()
}

fn archived(node: &Value) -> usize {
    let archive = bocage_billing::Archive(Path::new(node["dir"].as_str().unwrap()).join("billing/statements"));
    archive.list(None, None).unwrap().len()
}

#[test]
fn a_bill_is_estimated_signed_and_equals_the_earnings_after_a_crash_and_removal() {
    let demo = Demo::start_with("demo", &["--operators", "3"]);
    let (person, nodes) = (&demo.person, demo.nodes());
    let bill = |flags: &str| person.asks(&words(&format!("bill --period all{flags}")));
    let estimate = bill(" guestbook");
    let is_instance = |it: &Value| it["item"] == "instance" && it["estimate"] == true && micros(it, "amount") > 0;
    assert!(
        estimate["currency"] == "EUR" && estimate["lines"].as_array().unwrap().iter().any(is_instance),
        "{estimate}"
    );
    assert!(person.types(&words("bill -o csv")).out.starts_with("app,operator,item,amount_micros,"));
    person.types(&words("bill missing")).failed(3, &["missing"]);
    person.types(&words("apps -o csv")).failed(2, &["CSV"]);
    assert!(micros(&bill(" --sign"), "signed") > 0);

    let (stranger, through) = (Person::new(), hedge::control(&nodes[0]));
    stranger.asks(&["login"]);
    assert_eq!(stranger.asks(&["bill", "--node", through])["lines"], json!([]));
    stranger.types(&["earnings", "--node", through]).failed(5, &["operator"]);

    hedge::kill(&nodes[2]);
    bill(" --sign");
    person.asks(&words("rm guestbook --yes"));
    let last = bill(" --export all.json");
    assert_eq!(micros(&last, "estimated"), 0);
    let _again = demo.start_again(&nodes[2]);
    eventually("the restarted node gets the statement that it missed", || archived(&nodes[2]) >= 2);
    let earned = nodes.iter().map(|node| micros(&person.asks(&on(node, "earnings --period all")), "signed"));
    assert_eq!(earned.sum::<u64>(), micros(&last, "total"));

    let text = fs::read_to_string(person.path("all.json")).unwrap();
    stranger.has("all.json", &text);
    stranger.has("edited.json", text.replacen("\"amount_micros\": ", "\"amount_micros\": 1", 1));
    assert_eq!(stranger.asks(&words("bill verify all.json"))["lines"], last["lines"]);
    stranger.types(&words("bill verify edited.json")).failed(1, &["edited.json", "altered"]);
    stranger.types(&words("bill verify all.json all.json")).failed(1, &["duplicated"]);

    assert_eq!(person.asks(&words("invoice --draft"))["number"], "DRAFT");
    person.types(&on(&nodes[0], "invoice --country IE")).failed(1, &["--street, --city"]);
    let invoice = person.asks(&on(&nodes[0], "invoice --name <b>"));
    assert!(fs::read_to_string(person.path(invoice["xml"].as_str().unwrap())).unwrap().contains("&#60;b"));
    person.types(&on(&nodes[0], "invoice")).failed(4, &["--number", "000001"]);
    assert_eq!(person.asks(&on(&nodes[0], "invoice --number 1")), invoice);

    let hoster = |line| person.asks(&on(&nodes[0], line));
    assert_eq!(micros(&hoster("invoices paid 1 --amount 5"), "paid"), 5_000_000);
    assert_eq!(hoster("invoices credit 1 --reason mistake"), hoster("invoice --number 2"));
    person.types(&on(&nodes[0], "invoices paid 2")).failed(3, &["credit note"]);
    assert_eq!(micros(&hoster("invoices --open")[0], "refund_due"), 5_000_000);
    assert_eq!(hoster("invoices paid 1 --refund")["status"], "cancelled");
    assert_eq!(hoster("invoices --open"), json!([]));
    assert_eq!(hoster("invoice")["statements"], invoice["statements"]);
    stranger.types(&["invoices", "--node", through]).failed(5, &["operator"]);
}

#[test]
fn the_inviting_hoster_invoices_settles_and_suspends_an_app_that_it_does_not_host() {
    let demo = Demo::bare(4);
    let (operators, tenant, hoster, host) = (&demo.person, Person::new(), &demo.nodes()[3], &demo.nodes()[0]);
    let settings = Path::new(hoster["dir"].as_str().unwrap()).join("bocage.toml");
    fs::write(&settings, fs::read_to_string(&settings).unwrap().replace("notice = \"1m\"", "notice = \"2s\"")).unwrap();
    let invite = operators.asks(&on(hoster, "tenant invite"));
    let id = tenant.asks(&["login", invite["token"].as_str().unwrap()])["tenant"].as_str().unwrap().to_owned();
    tenant.has("shop/public/index.html", "open");
    tenant.has(
        "shop/bocage.toml",
        "app = 'shop'\n[site]\npath = 'public'\n[place]\nhome = ['FR', 'DE']\n[scale]\nmin = 1\nmax = 3",
    );
    let plan = tenant.asks(&words("plan shop"));
    assert!(plan["currency"] == "EUR" && micros(&plan, "month_min") < micros(&plan, "month_max"), "{plan}");
    let live = tenant.asks(&words("deploy shop"));
    let is_open = || hedge::through(host, live["host"].as_str().unwrap(), "GET", "/").is_some();

    let bill = tenant.asks(&words("bill --export mine.json --period all"));
    assert_eq!(bill["lines"][0]["billed_by"], hoster["operator"]);
    eventually("the billing hoster gets the statement", || archived(hoster) > 0);
    let settled = operators.asks(&on(hoster, "settle"));
    assert_eq!(settled, tenant.asks(&words("settle mine.json")));
    let owed = settled["transfers"].as_array().unwrap().iter().map(|it| micros(it, "amount"));
    assert_eq!(owed.sum::<u64>(), micros(&tenant.asks(&["bill"]), "signed"));
    operators.types(&on(host, &format!("invoice {id}"))).failed(4, &["no signed statements"]);
    assert_eq!(operators.asks(&on(hoster, &format!("invoice {}", &id[..8])))["tenant_id"], *id);
    let earned = operators.asks(&on(hoster, "earnings"));
    assert_eq!(micros(&earned["passed_on"][0], "signed"), micros(&tenant.asks(&["bill"]), "signed"));
    let line = format!("invoice --hoster {} --street Quay --city Cork", hoster["operator"].as_str().unwrap());
    assert_eq!(operators.asks(&on(host, &line))["buyer"]["name"], hoster["operator"]);

    tenant.types(&words("budget shop 5 USD")).failed(1, &["mixed currencies"]);
    assert_eq!(micros(&tenant.asks(&words("budget shop €5"))["budget"], "limit"), 5_000_000);
    assert!(tenant.types(&words("budget shop 0 EUR")).err.contains("cannot grow"));
    tenant.types(&words("scale shop --min 2")).failed(4, &["budget"]);

    operators.types(&on(host, &format!("tenant suspend {id}"))).failed(5, &["billing hoster"]);
    operators.asks(&on(hoster, &format!("tenant suspend {id} --reason overdue")));
    assert!(tenant.types(&words("status shop")).err.contains("overdue"));
    eventually("its instance stops", || tenant.asks(&words("status shop"))["instances"] == json!([]));
    tenant.types(&words("deploy shop")).failed(4, &["suspended"]);
    tenant.asks(&words("export shop"));
    operators.asks(&on(hoster, &format!("tenant resume {id}")));
    eventually("it serves again", is_open);
}
