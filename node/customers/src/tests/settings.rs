use std::path::Path;

use crate::settings::{CustomerSettings, MailSettings};

#[test]
fn mistakes_in_customers_are_named() {
    for (text, expected) in [
        ("signup = ' Open'", "customers.hostname, customers.terms, billing.name, a [mail] section"),
        ("signup = true", "\"approval\" or \"open\""),
        ("terms = 'javascript:alert(1)'", "not a web address"),
        ("signups_per_hour = 0", "from 1 to"),
        ("invite_expires = '91d'", "90 days"),
        ("trial_disk = '1KiB'", "too small"),
    ] {
        let settings = toml::from_str::<CustomerSettings>(text).map_err(|error| error.to_string());
        let error = settings.and_then(|it| it.check(None, &bocage_billing::Seller::default())).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn mistakes_in_mail_are_named() {
    for (text, expected) in [
        ("relay = 'smtp://a.test'", "optional port"),
        ("relay = 'a.test:99999'", "optional port"),
        ("relay = 'a.test'\nusername = 'a'", "set together"),
        ("relay = 'a.test'\nusername = 'a'\npassword_file = 'p'\nsecurity = 'none'", "unencrypted"),
        ("relay = '[::1]:25'\nusername = 'a'\npassword_file = 'p'\nsecurity = 'none'", "cannot read /nonexistent/p"),
    ] {
        let settings = toml::from_str::<MailSettings>(&format!("from = 'a@a.test'\n{text}"));
        let checked = settings.map_err(|error| error.to_string()).and_then(|it| it.check(Path::new("/nonexistent")));
        assert!(checked.as_ref().unwrap_err().contains(expected), "{checked:?}");
    }
}
