//! Inputs to start from out of `docs/reference/generated/vectors`: one of all that another implementation may say, by the normative description.
use bocage_protocol::record::Record;
use data_encoding::HEXLOWER;
use serde_json::Value;

/// What is signed, each kind as it is valid.
pub(super) fn statements() -> Vec<(String, Vec<u8>)> {
    valid(include_str!("../../../../docs/reference/generated/vectors/statements.json"), "statements", "valid")
}

/// Parties' keys, from the first to the current ones.
pub(super) fn lineages() -> Vec<(String, Vec<u8>)> {
    valid(include_str!("../../../../docs/reference/generated/vectors/lineages.json"), "lineages", "valid")
}

/// Records that a reader takes, those about keys and admissions too.
pub(super) fn records() -> Vec<(String, Record)> {
    let records = valid(include_str!("../../../../docs/reference/generated/vectors/records.json"), "each", "fresh");
    let read = |bytes: Vec<u8>| bocage_protocol::codec::decode("record", &bytes).expect("a vector is a record");
    records.into_iter().map(|(name, bytes)| (name, read(bytes))).collect()
}

fn valid(file: &str, list: &str, verdict: &str) -> Vec<(String, Vec<u8>)> {
    let file: Value = serde_json::from_str(file).expect("the vectors are JSON");
    let all = file[list].as_array().expect("the vectors hold that list");
    let text = |one: &Value, key: &str| one[key].as_str().expect("each vector has it as text").to_owned();
    let slug = |what: String| what.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    let bytes = |one: &Value| HEXLOWER.decode(text(one, "bytes").as_bytes()).expect("bytes are in hexadecimal");
    let valid = all.iter().filter(|one| one["verdict"] == verdict);
    valid.map(|one| (format!("vector-{}", slug(text(one, "what"))), bytes(one))).collect()
}
