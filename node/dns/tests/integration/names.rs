use bocage_dns::{NameError, display, hostname};
use proptest::prelude::*;

#[test]
fn typed_names_become_ascii() {
    for (typed, ascii) in [
        ("\u{feff} WWW.Example.COM.\r\n", "www.example.com"),
        ("HTTPS://Example.com/a:1?b#c", "example.com"),
        ("example.com/?next=https://other.example", "example.com"),
        ("//example.com", "example.com"),
        ("Bücher.example", "xn--bcher-kva.example"),
        ("bu\u{308}cher.example", "xn--bcher-kva.example"),
        ("XN--BCHER-KVA.example", "xn--bcher-kva.example"),
        ("faß.example", "xn--fa-hia.example"),
        ("例え。テスト。", "xn--r8jz45g.xn--zckzah"),
        ("ab--c.1.example", "ab--c.1.example"),
    ] {
        assert_eq!(hostname(typed).as_deref(), Ok(ascii), "{typed}");
    }
    assert_eq!(display("xn--bcher-kva.example"), "bücher.example");
    assert_eq!(display("xn--a.example"), "xn--a.example");
}

#[test]
fn each_mistake_is_named() {
    for (cause, texts) in [
        ("is empty", &["", ".", "https://"][..]),
        ("wildcard", &["*.example.com"]),
        ("IP address", &["192.0.2.1", "192.0.2.1:80", "2001:db8::1", "http://[::1]:80/", "1.0x7f"]),
        ("includes a port", &["example.com:443", "https://example.com:8443/", "例え.テスト:80"]),
        ("single label", &["shop", "shop."]),
        ("empty label", &["a..example", ".example.com", "example.com.."]),
        ("contains", &["me@example.com", "a_b.example", "a.example,b.example", "http://a.example/ http://b.example/"]),
        ("ends with a hyphen", &["-a.example", "ü-.example"]),
        ("international", &["xn--a.example"]),
    ] {
        for text in texts {
            let message = hostname(text).unwrap_err().to_string();
            assert!(message.contains(cause), "{text}: {message}");
        }
    }
}

#[test]
fn lengths_follow_dns() {
    let longest = format!("{0}.{0}.{0}.{1}", "a".repeat(63), "b".repeat(61));
    assert_eq!(hostname(&longest), Ok(longest.clone()));
    for text in [longest + "b", "a".repeat(64) + ".example", "ü".repeat(100_000)] {
        assert_eq!(hostname(&text), Err(NameError::TooLong));
    }
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn accepted_names_survive_display(text in "(xn--)?[a-cA-C0-2üß例א-]{0,5}\\PC?[.。][a-cü]{1,3}\\.?") {
        if let Ok(name) = hostname(&text) {
            prop_assert!(name.is_ascii());
            prop_assert_eq!(hostname(&display(&name)), Ok(name));
        }
    }
}
