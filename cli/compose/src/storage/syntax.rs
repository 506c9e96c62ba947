//! The short and long syntax of a service's `volumes`.

use crate::{error::Result, keys, node::Node, translate::Translator};

/// Short-syntax options besides `ro`. None matters here.
const OPTIONS: &str = "rw z Z U cached delegated consistent nocopy shared rshared slave rslave private rprivate";

pub(super) enum Kind<'a> {
    Bind(&'a str),
    Named(&'a str),
    Anonymous,
    Tmpfs,
}

pub(super) struct Spec<'a> {
    pub(super) kind: Kind<'a>,
    pub(super) target: String,
    pub(super) read_only: bool,
    pub(super) node: &'a Node,
    /// The service that declares it, if it comes through `volumes_from`.
    pub(super) lender: Option<String>,
}

impl Translator<'_> {
    pub(super) fn mount_spec<'n>(&mut self, node: &'n Node) -> Result<Spec<'n>> {
        if node.is_map() { self.long_mount(node) } else { short_mount(node) }
    }

    fn long_mount<'n>(&mut self, node: &'n Node) -> Result<Spec<'n>> {
        if node.map()?.len() == 1 && node.get("type").is_none() {
            return Err(node.error(
                "the mount has a space after its colon, or lacks `type`",
                "Write SOURCE:TARGET without spaces.",
            ));
        }
        self.check_keys(node, &keys::MOUNT)?;
        node.optional("volume", |it| self.check_keys(it, &keys::MOUNT_VOLUME))?;
        let kind = match node.required("type")?.text()? {
            "bind" => Kind::Bind(node.required("source")?.text()?),
            "volume" => node.optional("source", Node::text)?.map_or(Kind::Anonymous, Kind::Named),
            "tmpfs" => Kind::Tmpfs,
            _ => return Err(node.required("type")?.expected("a supported mount type", "volume, bind or tmpfs")),
        };
        if matches!(kind, Kind::Bind("")) {
            return Err(node.required("source")?.expected("a path", "one such as ./conf, and set any variable in it"));
        }
        Ok(Spec {
            kind,
            target: target(node.required("target")?.text()?, node)?,
            read_only: node.flag("read_only")?,
            node,
            lender: None,
        })
    }
}

fn short_mount(node: &Node) -> Result<Spec<'_>> {
    let text = node.text()?;
    let Some((colon, _)) = text.match_indices(':').nth(has_drive(text).into()) else {
        return Ok(Spec { kind: Kind::Anonymous, target: target(text, node)?, read_only: false, node, lender: None });
    };
    let (source, rest) = (&text[..colon], &text[colon + 1..]);
    let (path, options) = rest.split_once(':').unwrap_or((rest, "rw"));
    if [source, path].iter().any(|it| it.trim() != *it) {
        return Err(node.error("the mount has a space beside a colon", "Write SOURCE:TARGET without spaces."));
    }
    if source.is_empty()
        || !options.split(',').all(|option| option == "ro" || OPTIONS.split(' ').any(|it| it == option))
    {
        return Err(node.expected("a mount", "SOURCE:TARGET or SOURCE:TARGET:ro, and set any variable in it"));
    }
    let kind = if source.starts_with(['.', '/', '~', '\\']) || source.contains(':') {
        Kind::Bind(source)
    } else {
        Kind::Named(source)
    };
    Ok(Spec {
        kind,
        target: target(path, node)?,
        read_only: options.split(',').any(|it| it == "ro"),
        node,
        lender: None,
    })
}

/// `C:\data` or `C:/data`, but not a volume named `v` in `v:/data`.
pub(super) fn has_drive(text: &str) -> bool {
    matches!(text.as_bytes(), [b'a'..=b'z' | b'A'..=b'Z', b':', b'\\', ..] | [b'A'..=b'Z', b':', b'/', ..])
}

pub(crate) fn target(path: &str, node: &Node) -> Result<String> {
    if !path.starts_with('/') {
        return Err(node.error(format!("the mount target {path:?} is not absolute"), "Start it with /."));
    }
    Ok(clean(path))
}

pub(super) fn clean(path: &str) -> String {
    format!("/{}", path.split('/').filter(|part| !matches!(*part, "" | ".")).collect::<Vec<_>>().join("/"))
}
