//! The XML documents that describe a bucket. `object_store` drops a listing's storage classes, and reads no settings.
use quick_xml::{Reader, events::Event};
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};

use super::failure::Failure;

/// The response to `ListObjectsV2`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ObjectList {
    #[serde(default)]
    pub contents: Vec<ListedObject>,
    pub next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListedObject {
    pub key: String,
    pub size: u64,
    pub storage_class: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Versioning {
    status: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Lifecycle {
    #[serde(default, rename = "Rule")]
    pub rules: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Rule {
    status: String,
    /// The older spelling of the filter's prefix.
    prefix: Option<String>,
    #[serde(default)]
    filter: Filter,
    expiration: Option<Expiration>,
    #[serde(default, rename = "Transition")]
    transitions: Vec<Transition>,
    noncurrent_version_expiration: Option<NoncurrentExpiration>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Filter {
    prefix: Option<String>,
    #[serde(default, rename = "Tag")]
    tags: Vec<IgnoredAny>,
    and: Option<Conditions>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Conditions {
    prefix: Option<String>,
    #[serde(default, rename = "Tag")]
    tags: Vec<IgnoredAny>,
}

/// With neither field, it removes only delete markers.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Expiration {
    days: Option<u32>,
    date: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Transition {
    storage_class: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NoncurrentExpiration {
    newer_noncurrent_versions: Option<u32>,
}

impl ObjectList {
    /// Services differ in the name of the root element.
    pub(super) fn parse(xml: &[u8]) -> Result<Self, Failure> {
        match root(xml) {
            Some(root) if root == "ListAllMyBucketsResult" => Err(Failure::NotABucket),
            Some(root) if root.starts_with("List") => quick_xml::de::from_reader(xml).map_err(|_| Failure::Malformed),
            Some(_) | None => Err(Failure::Malformed),
        }
    }
}

impl Versioning {
    pub(super) fn parse(xml: &[u8]) -> Option<Self> {
        parse("VersioningConfiguration", xml)
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.status.as_deref() == Some("Enabled")
    }
}

impl Lifecycle {
    pub(super) fn parse(xml: &[u8]) -> Option<Self> {
        parse("LifecycleConfiguration", xml)
    }
}

impl Rule {
    /// The prefix of the keys that it acts on. `None` if it is disabled, or needs a tag, which no object of ours has.
    pub(crate) fn scope(&self) -> Option<&str> {
        let Filter { prefix, tags, and } = &self.filter;
        let needs_tag = !tags.is_empty() || and.as_ref().is_some_and(|and| !and.tags.is_empty());
        if self.status != "Enabled" || needs_tag {
            return None;
        }
        let spellings = [&self.prefix, prefix].into_iter().chain(and.as_ref().map(|and| &and.prefix));
        Some(spellings.flatten().find(|prefix| !prefix.is_empty()).map_or("", String::as_str))
    }

    pub(crate) fn expires_current_objects(&self) -> bool {
        self.expiration.as_ref().is_some_and(|when| when.days.is_some_and(|days| days > 0) || when.date.is_some())
    }

    /// An object is written once, so a rule that spares the newest noncurrent version frees nothing.
    pub(crate) fn expires_deleted_objects(&self) -> bool {
        let expiration = self.noncurrent_version_expiration.as_ref();
        expiration.is_some_and(|expiration| expiration.newer_noncurrent_versions.unwrap_or(0) == 0)
    }

    /// The storage classes to which it moves current objects.
    pub(crate) fn classes(&self) -> impl Iterator<Item = &str> {
        self.transitions.iter().map(|transition| transition.storage_class.as_str())
    }
}

/// Whether any of these parsers accepts `xml`.
pub(crate) fn is_document(xml: &[u8]) -> bool {
    ObjectList::parse(xml).is_ok() || Versioning::parse(xml).is_some() || Lifecycle::parse(xml).is_some()
}

/// A service that does not know a setting may answer with a listing, so the root element is checked.
fn parse<T: DeserializeOwned>(expected_root: &str, xml: &[u8]) -> Option<T> {
    root(xml).filter(|root| root == expected_root)?;
    quick_xml::de::from_reader(xml).ok()
}

fn root(xml: &[u8]) -> Option<String> {
    let mut reader = Reader::from_reader(xml);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) | Event::Empty(tag) => return Some(tag.local_name().as_ref().to_owned()),
            Event::Eof => return None,
            _ => {}
        }
    }
}
