//! Records that an operator adds to the zone, written as in a DNS provider's form.

use hickory_proto::rr::rdata::{CNAME, MX, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use crate::name::{absolute, is_hostname_char, plain};
use crate::zone::{FIXED_TTL, Records, parse_caa, push_new};

/// Enough for a 4096-bit DKIM key several times over.
const TXT_BYTES_MAX: usize = 4096;

/// Why a record cannot be added to a zone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {kind} record for {name:?}\n{advice}")]
pub struct RecordError {
    name: String,
    kind: String,
    advice: &'static str,
}

impl Records {
    /// Adds an A, AAAA, CAA, CNAME, MX, SRV or TXT record.
    ///
    /// `name` is `@`, a name relative to the zone, or a full name in it. Hostnames in `value` are always full names.
    pub fn add(&mut self, name: &str, kind: &str, value: &str) -> Result<(), RecordError> {
        let kind = kind.trim().to_ascii_uppercase();
        let invalid = |advice| RecordError { name: name.into(), kind: kind.clone(), advice };
        let owner = self.owner(name.trim()).ok_or_else(|| invalid("Use @, or an ASCII name in the zone without *."))?;
        let record = Record::from_rdata(owner, FIXED_TTL, data(&kind, value.trim()).map_err(invalid)?);
        let mut others = self.fixed.iter().filter(|other| other.name == record.name && **other != record);
        if others.any(|other| [other.record_type(), record.record_type()].contains(&RecordType::CNAME)) {
            return Err(invalid("A CNAME record must be the only record of its name, and cannot be at the apex."));
        }
        push_new(&mut self.fixed, record);
        Ok(())
    }

    fn owner(&self, text: &str) -> Option<Name> {
        if matches!(text, "" | "@") {
            return Some(self.apex.clone());
        }
        let is_full = |name: &Name| self.apex.zone_of(name);
        full_name(text).filter(is_full).or_else(|| full_name(&format!("{text}.{}", plain(&self.apex))))
    }
}

/// Unlike a hostname, it may have underscores.
fn full_name(text: &str) -> Option<Name> {
    let text = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| !label.is_empty() && label.chars().all(|it| is_hostname_char(it) || it == '_');
    text.split('.').all(is_label).then(|| Name::from_ascii(format!("{text}.")).ok())?
}

fn data(kind: &str, value: &str) -> Result<RData, &'static str> {
    let words: Vec<_> = value.split_whitespace().collect();
    match kind {
        "A" => value.parse().map(RData::A).map_err(|_| "The value must be an IPv4 address."),
        "AAAA" => value.parse().map(RData::AAAA).map_err(|_| "The value must be an IPv6 address."),
        "CAA" => parse_caa(value).map(RData::CAA).ok_or("Use a CA's domain, or the form `0 issue \"VALUE\"`."),
        "CNAME" => {
            let is_full = |name: &Name| name.num_labels() > 1 && value.parse::<std::net::IpAddr>().is_err();
            full_name(value)
                .filter(is_full)
                .map(|it| RData::CNAME(CNAME(it)))
                .ok_or("The value must be a full hostname.")
        }
        "MX" => mx(&words).ok_or("Give a priority and a full hostname, such as `10 mail.example.org`."),
        "SRV" => srv(&words).ok_or("Give a priority, weight, port and full hostname, such as `0 1 993 example.org`."),
        "TXT" => txt(value).ok_or("The value must have at most 4096 bytes, and close any quotation marks around it."),
        _ => Err("The type must be A, AAAA, CAA, CNAME, MX, SRV or TXT."),
    }
}

/// A single dot means that there is no such service.
fn target(text: &str) -> Option<Name> {
    if text == "." { Some(Name::root()) } else { absolute(text).ok().filter(|name| name.num_labels() > 1) }
}

fn mx(words: &[&str]) -> Option<RData> {
    let [priority, host] = words else { return None };
    Some(RData::MX(MX::new(priority.parse().ok()?, target(host)?)))
}

fn srv(words: &[&str]) -> Option<RData> {
    let [priority, weight, port, host] = words else { return None };
    Some(RData::SRV(SRV::new(priority.parse().ok()?, weight.parse().ok()?, port.parse().ok()?, target(host)?)))
}

/// Takes the bare text, or quoted strings as `dig` prints them. One string on the wire holds 255 bytes.
fn txt(value: &str) -> Option<RData> {
    if value.len() > TXT_BYTES_MAX {
        return None;
    }
    let text = match value.strip_prefix('"') {
        Some(quoted) => quoted.strip_suffix('"')?.replace("\" \"", "").replace("\\\"", "\""),
        None => value.to_owned(),
    };
    let strings = if text.is_empty() { vec![&b""[..]] } else { text.as_bytes().chunks(255).collect() };
    TXT::try_new(strings.into_iter()).ok().map(RData::TXT)
}
