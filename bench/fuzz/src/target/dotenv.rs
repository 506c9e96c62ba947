//! `.env` files, as `bocage secrets import` reads them.

use bocage_client::dotenv as parser;

use super::Target;

pub(super) const TARGET: Target =
    Target { name: "dotenv", about: ".env files of secrets", run, seeds, bytes_max: 8 << 10, heap: None };

fn run(bytes: &[u8]) {
    check(bytes);
    // Most mutations break the encoding, and would never reach the grammar.
    check(String::from_utf8_lossy(bytes).replace('\0', "").as_bytes());
}

fn check(bytes: &[u8]) {
    match parser::parse(bytes) {
        Err(error) => assert!((1..=bytes.len()).contains(&error.line), "no such line: {:?}", error.cause.explain()),
        Ok(values) => {
            let lines: Vec<_> = values.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect();
            assert_eq!(parser::parse(lines.join("\n").as_bytes()), Ok(values), "values survive a round trip");
        }
    }
}

fn escape(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('$', r"\$").replace('\r', r"\r")
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let text = "\u{feff}# comment\r\nexport A = é # why\nB='$x'\nC=\"one\ntwo\\n\\$y\"\nD=\n";
    vec![("utf8".into(), text.into()), ("utf16".into(), text.encode_utf16().flat_map(u16::to_le_bytes).collect())]
}
