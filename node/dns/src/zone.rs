//! A zone's settings and the fixed records that follow from them.

use std::net::IpAddr;

use hickory_proto::rr::rdata::{CAA, NS, SOA, caa};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use crate::NameError;
use crate::name::absolute;

/// In seconds. A name that was looked up just before its app was deployed must resolve soon after.
const NEGATIVE_TTL_MAX: u32 = 5;
/// In seconds. The fixed records change only with the settings, and resolvers need them for every lookup.
pub(crate) const FIXED_TTL: u32 = 300;
/// A week, in seconds. Resolvers cache no longer.
const TTL_MAX: u32 = 7 * 24 * 3600;
const CAA_BYTES_MAX: usize = 1024;

/// The zone that a server is authoritative for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    pub name: String,
    /// The NS records. Addresses are served, also as glue, for the names inside the zone.
    pub nameservers: Vec<(String, Vec<IpAddr>)>,
    /// CAA records at the apex: an issuer (`letsencrypt.org; accounturi=…`), or zone file syntax (`0 issuewild ";"`).
    pub caa: Vec<String>,
    /// Seconds for which resolvers may cache the directory's addresses.
    pub ttl: u32,
}

/// Why a [`Zone`] cannot be served.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZoneError {
    #[error("invalid zone name: {0}")]
    Name(NameError),
    #[error("invalid nameserver: {0}")]
    Nameserver(NameError),
    #[error("invalid CAA record {0:?}\nUse a CA's domain, such as letsencrypt.org, or the form `0 issue \"VALUE\"`.")]
    Caa(String),
    #[error("the DNS TTL of {0} seconds is too long\nUse at most {TTL_MAX}.")]
    Ttl(u32),
}

impl Zone {
    /// Fails exactly when [`crate::serve`] would.
    pub fn check(&self) -> Result<(), ZoneError> {
        Records::new(self).map(drop)
    }
}

/// The records of a [`Zone`] that do not come from its directory.
#[derive(Clone, Debug)]
pub struct Records {
    pub(crate) apex: Name,
    pub(crate) ttl: u32,
    /// The SOA record for negative answers.
    pub(crate) negative: Record,
    /// SOA, NS, CAA, the nameservers' addresses and the operator's records.
    pub(crate) fixed: Vec<Record>,
}

impl Records {
    pub fn new(zone: &Zone) -> Result<Self, ZoneError> {
        if zone.ttl > TTL_MAX {
            return Err(ZoneError::Ttl(zone.ttl));
        }
        let apex = absolute(&zone.name).map_err(ZoneError::Name)?;
        let mut fixed = Vec::new();
        let mut add = |name: &Name, data| push_new(&mut fixed, Record::from_rdata(name.clone(), FIXED_TTL, data));
        let mut primary = None;
        for (name, addresses) in &zone.nameservers {
            let name = absolute(name).map_err(ZoneError::Nameserver)?;
            add(&apex, RData::NS(NS(name.clone())));
            if apex.zone_of(&name) {
                for address in addresses {
                    add(&name, address.to_canonical().into());
                }
            }
            primary.get_or_insert(name);
        }
        for text in &zone.caa {
            add(&apex, RData::CAA(parse_caa(text.trim()).ok_or_else(|| ZoneError::Caa(text.clone()))?));
        }
        let primary = primary.unwrap_or_else(|| apex.clone());
        let mailbox = apex.prepend_label("hostmaster").map_err(|_| ZoneError::Name(NameError::TooLong))?;
        let negative_ttl = zone.ttl.min(NEGATIVE_TTL_MAX);
        // There are no zone transfers. The serial and timers are constants, so that all nameservers agree.
        let soa = RData::SOA(SOA::new(primary, mailbox, 1, 14_400, 3600, 1_209_600, negative_ttl));
        add(&apex, soa.clone());
        Ok(Self { negative: Record::from_rdata(apex.clone(), negative_ttl, soa), apex, ttl: zone.ttl, fixed })
    }
}

/// A record set has no duplicates (RFC 2181, section 5).
pub(crate) fn push_new(records: &mut Vec<Record>, record: Record) {
    if !records.contains(&record) {
        records.push(record);
    }
}

pub(crate) fn parse_caa(text: &str) -> Option<CAA> {
    if text.is_empty() || text.len() > CAA_BYTES_MAX {
        return None;
    }
    if !text.split_whitespace().next()?.bytes().all(|byte| byte.is_ascii_digit()) {
        let (issuer, parameters) = caa::read_issuer(text.as_bytes()).ok()?;
        return Some(CAA::new_issue(false, issuer, parameters));
    }
    // Outside quotes a semicolon starts a comment, which would silently drop a restriction such as `accounturi`.
    if text.contains(';') && !text.ends_with('"') {
        return None;
    }
    let RData::CAA(record) = RData::try_from_str(RecordType::CAA, text).ok()? else { return None };
    let valid_tag = (1..=15).contains(&record.tag.len()) && record.tag.bytes().all(|byte| byte.is_ascii_alphanumeric());
    valid_tag.then_some(record)
}
