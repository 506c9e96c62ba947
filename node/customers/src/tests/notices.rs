use super::*;

#[tokio::test]
async fn each_step_of_a_contract_is_mailed_once() {
    let mut hoster = Hoster::with_tenant().await;
    for (action, wait, expected) in [
        ("resume", MINUTE, ""),
        ("suspend", MINUTE, "Notice of suspension"),
        ("suspend", MINUTE, ""),
        ("suspend", DAY, "Your account is suspended"),
        ("resume", MINUTE, "Your account is active again"),
        ("terminate", MINUTE, "Your contract is terminated"),
        ("terminate", DAY, ""),
        ("terminate", DAY * 31, "Your account is closed"),
        ("terminate", DAY, ""),
    ] {
        hoster.restart();
        hoster.act(&format!("1/{action}")).await;
        assert_eq!(hoster.subjects_after(wait).await, expected);
    }
}

#[tokio::test]
async fn only_a_lasting_outage_and_its_end_are_mailed() {
    let mut hoster = Hoster::with_tenant().await;
    for (states, expected) in [
        ("silent silent", ""),
        ("healthy down healthy", ""),
        ("down starting down starting down", "shop is down"),
        ("degraded healthy", "shop is serving again"),
        ("silent silent silent", "shop is down"),
        ("stopped idle", ""),
    ] {
        let mut subjects = String::new();
        for state in states.split(' ') {
            hoster.restart();
            hoster.mesh().app().health = state.into();
            hoster.mesh().app.take_if(|_| state == "silent");
            subjects += &hoster.subjects_after(MINUTE).await;
        }
        assert_eq!(subjects, expected, "{states}");
    }
}

#[tokio::test]
async fn a_budget_warns_twice_a_month() {
    let hoster = Hoster::with_tenant().await;
    for (spent, limit, days, percent) in [
        (79, 100, 0, 0),
        (80, 100, 0, 80),
        (99, 100, 0, 0),
        (100, 100, 0, 100),
        (99, 100, 0, 0),
        (160, 200, 0, 80),
        (160, 200, 31, 80),
    ] {
        hoster.mesh().app().budget = Some((spent, limit, "EUR".parse().unwrap()));
        let expected = if percent == 0 { String::new() } else { format!("shop has used {percent}% of its budget") };
        assert_eq!(hoster.subjects_after(DAY * days).await, expected);
    }
}

#[tokio::test]
async fn failing_backups_are_mailed_once() {
    let hoster = Hoster::with_tenant().await;
    for (problem, expected) in
        [(Some("403"), "Backups of shop are failing"), (Some("500"), ""), (None, "Backups of shop no longer fail")]
    {
        hoster.mesh().app().backup_problem = problem.map(Into::into);
        assert_eq!(hoster.subjects_after(MINUTE).await, expected);
    }
}

#[tokio::test]
async fn a_storm_of_events_is_bundled_without_loss_or_repetition() {
    let (mut hoster, mut mails) = (Hoster::with_tenant().await, Vec::new());
    for number in 0..20 {
        let now = hoster.mesh().now.0;
        // Ids start again after a recovery.
        hoster.mesh().app().events.push((now, number % 7, format!("Held ({number}).")));
        mails.extend(hoster.mails_after(MINUTE).await);
        hoster.restart();
    }
    assert_eq!(mails.len(), 16);
    mails.extend(hoster.mails_after(MINUTE * 30).await);
    assert_eq!(header(&mails[16], "Subject"), "A notice about shop, and 3 other notices");
    assert!((0..20).all(|number| mails.concat().matches(&format!("({number})")).count() == 1));
}

#[tokio::test]
async fn flapping_is_limited_and_does_not_delay_a_hold() {
    let (hoster, mut count) = (Hoster::with_tenant().await, 0);
    for round in 0..12 {
        hoster.mesh().app().backup_problem = (round % 2 == 0).then(String::new);
        count += hoster.mails_after(MINUTE).await.len();
    }
    assert_eq!(count, 8);
    let now = hoster.mesh().now.0;
    hoster.mesh().app().events.push((now, 1, "Held.".into()));
    assert_eq!(hoster.subjects_after(MINUTE).await, "A notice about shop, and 4 other notices");
}
