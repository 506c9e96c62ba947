//! A published file and its compressed variants, with header values that requests share instead of formatting.

use std::ops::Range;

use bocage_blob::Tree;
use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::{AcceptEncoding, Encoding, lists_etag, media};

/// Room for the headers of any response, and for those that the edge adds.
const HEADERS_CAPACITY: usize = 12;

pub(crate) struct Resource {
    pub(crate) content_type: HeaderValue,
    cache_control: HeaderValue,
    pub(crate) identity: Variant,
    compressed: Box<[Variant]>,
}

pub(crate) struct Variant {
    /// A position in the tree.
    pub(crate) file: usize,
    pub(crate) encoding: Option<Encoding>,
    pub(crate) size: u64,
    pub(crate) etag: HeaderValue,
    length: HeaderValue,
}

impl Resource {
    pub(crate) fn new(tree: &Tree, file: usize) -> Self {
        let path = &tree.files()[file].path;
        let variant = |coding: Encoding| Some(Variant::new(tree, tree.position(&coding.path_of(path))?, Some(coding)));
        Self {
            content_type: media::content_type(path),
            cache_control: media::cache_control(tree, path),
            identity: Variant::new(tree, file, None),
            compressed: Encoding::ALL.into_iter().filter_map(variant).collect(),
        }
    }

    /// A range request gets the identity coding if it allows it, since part of a compressed stream is rarely useful.
    pub(crate) fn select(&self, request: &HeaderMap, is_range: bool) -> &Variant {
        let mut best = &self.identity;
        if self.compressed.is_empty() {
            return best;
        }
        let accept =
            AcceptEncoding::parse(request.get_all(header::ACCEPT_ENCODING).iter().flat_map(HeaderValue::to_str));
        if is_range && accept.weight(None) > 0.0 {
            return best;
        }
        for variant in &self.compressed {
            let weight = accept.weight(variant.encoding);
            if weight > 0.0 && weight >= accept.weight(best.encoding) {
                best = variant;
            }
        }
        best
    }

    /// The headers that a 304 repeats.
    pub(crate) fn cache_headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::with_capacity(HEADERS_CAPACITY);
        headers.insert(header::CACHE_CONTROL, self.cache_control.clone());
        if !self.compressed.is_empty() {
            headers.insert(header::VARY, const { HeaderValue::from_static("Accept-Encoding") });
        }
        headers
    }

    /// Adds the headers that describe the body.
    pub(crate) fn describe(&self, variant: &Variant, headers: &mut HeaderMap) {
        headers.insert(header::CONTENT_TYPE, self.content_type.clone());
        headers.insert(header::CONTENT_LENGTH, variant.length.clone());
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
        if let Some(encoding) = variant.encoding {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(encoding.token()));
        }
    }
}

impl Variant {
    /// The tag depends only on the bytes and their owner, so it is the same on every node and in every release.
    fn new(tree: &Tree, file: usize, encoding: Option<Encoding>) -> Self {
        let (entry, mut hasher) = (&tree.files()[file], blake3::Hasher::new());
        for chunk in &entry.chunks {
            hasher.update(&chunk.hash.0);
        }
        let etag = format!("\"{}\"", &hasher.finalize().to_hex()[..32]).try_into().expect("the tag is ASCII");
        Self { file, encoding, size: entry.size, etag, length: entry.size.into() }
    }

    /// Whether the conditional header `name` covers this variant. `None` if the request lacks it.
    pub(crate) fn is_listed(&self, request: &HeaderMap, name: HeaderName, allow_weak: bool) -> Option<bool> {
        request.get_all(name).iter().map(|line| lists_etag(line.as_bytes(), self.etag.as_bytes(), allow_weak)).max()
    }

    pub(crate) fn content_range(&self, range: &Range<u64>) -> String {
        format!("bytes {}-{}/{}", range.start, range.end - 1, self.size)
    }
}
