//! Turns a directory into a tree. Compression happens here, once, so that nodes spend no CPU on it.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bocage_blob::{Builder, Local, Owner, PATH_BYTES_MAX, TREE_BYTES_MAX};
use brotli::enc::BrotliEncoderParams;
use bytes::Bytes;
use flate2::write::GzEncoder;
use rayon::prelude::*;

use crate::layout::{Encoding, INDEX, SPA_MARKER, VERSION_MARKER};
use crate::walk::{Found, Listing, walk};
use crate::{Error, Result, media};

/// Smaller files fit in one packet anyway.
const COMPRESS_BYTES_MIN: u64 = 256;
/// The input that is compressed at one time, and so the largest compressed file. The output is held in memory.
const COMPRESS_BYTES_MAX: u64 = 64 << 20;
/// About as quick as gzip's default. Every deploy compresses again, so the slow top qualities do not pay.
const BROTLI_QUALITY: i32 = 5;
/// More than the manifest entry of any compressed copy.
const ENTRY_BYTES_MAX: usize = 64 << 10;
const NAMES_SHOWN_MAX: usize = 5;

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Answer unknown routes with `/index.html`, for a single-page app.
    pub spa: bool,
    /// Files and directories to leave out. A relative path is matched both from the site's directory and from the
    /// working directory.
    pub exclude: Vec<PathBuf>,
}

#[derive(Debug)]
pub struct Packed {
    pub local: Local,
    /// Published files, not counting compressed copies.
    pub files: usize,
    /// One line each, for the user.
    pub warnings: Vec<String>,
}

/// Packs the site in `dir`. Blocks. The root depends on names, contents, options and owner, and not on times or modes.
pub fn pack(dir: impl AsRef<Path>, owner: Owner, options: &Options) -> Result<Packed> {
    let dir = dir.as_ref();
    let listing = walk(dir, &options.exclude)?;
    if listing.files.is_empty() {
        return Err(Error::Empty(dir.to_owned()));
    }
    let mut warnings = warnings(&listing);
    if !listing.files.iter().any(|file| file.path == INDEX) {
        if options.spa {
            return Err(Error::NoIndex(dir.to_owned()));
        }
        warnings.push(format!("{} has no {INDEX}, so / will answer 404", dir.display()));
    }
    let mut builder = Builder::new(owner);
    builder.add_bytes(VERSION_MARKER, Bytes::new())?;
    if options.spa {
        builder.add_bytes(SPA_MARKER, Bytes::new())?;
    }
    for file in &listing.files {
        builder.add_file(&file.path, &file.source)?;
    }
    if !add_compressed(&mut builder, &listing.files)? {
        warnings.push("the site has so many files that some will be served uncompressed".into());
    }
    // Otherwise a file and its compressed copies could differ.
    listing.files.iter().try_for_each(check_unchanged)?;
    Ok(Packed { local: builder.finish(), files: listing.files.len(), warnings })
}

/// Describes files that [`pack`] would publish although they do not look meant for the public. Blocks.
pub fn exposure(dir: impl AsRef<Path>, options: &Options) -> Result<Option<String>> {
    let listing = walk(dir.as_ref(), &options.exclude)?;
    Ok(private_files(&listing).or_else(|| dependencies(&listing)))
}

/// Returns whether the manifest had room for all copies.
fn add_compressed(builder: &mut Builder, files: &[Found]) -> Result<bool> {
    let sizes = COMPRESS_BYTES_MIN..=COMPRESS_BYTES_MAX;
    let mut files = files.iter().filter(|file| sizes.contains(&file.size) && media::compresses(&file.path)).peekable();
    while files.peek().is_some() {
        let (mut group, mut bytes) = (Vec::new(), 0);
        while let Some(file) = files.next_if(|file| bytes + file.size <= COMPRESS_BYTES_MAX) {
            bytes += file.size;
            group.extend(Encoding::ALL.map(|encoding| (file, encoding)));
        }
        let copies: Vec<_> = group.par_iter().map(|(file, encoding)| compress(file, *encoding)).collect();
        for ((file, encoding), copy) in group.into_iter().zip(copies) {
            if builder.manifest_bytes() + ENTRY_BYTES_MAX > TREE_BYTES_MAX {
                return Ok(false);
            }
            let (path, copy) = (encoding.path_of(&file.path), copy.map_err(Error::io(&file.source))?);
            // A copy must save a tenth to be worth storing.
            if copy.len() as u64 <= file.size / 10 * 9 && path.len() <= PATH_BYTES_MAX {
                builder.add_spooled(&path, &copy)?;
            }
        }
    }
    Ok(true)
}

fn compress(file: &Found, encoding: Encoding) -> io::Result<Vec<u8>> {
    let (mut input, mut out) = (fs::File::open(&file.source)?.take(file.size), Vec::new());
    match encoding {
        Encoding::Gzip => {
            let mut encoder = GzEncoder::new(&mut out, flate2::Compression::default());
            io::copy(&mut input, &mut encoder)?;
            encoder.finish()?;
        }
        Encoding::Brotli => {
            // A window larger than the file only costs memory, here and in browsers.
            let lgwin = (file.size.ilog2() + 1).clamp(17, 22).cast_signed();
            let parameters = BrotliEncoderParams { quality: BROTLI_QUALITY, lgwin, ..Default::default() };
            brotli::BrotliCompress(&mut input, &mut out, &parameters)?;
        }
    }
    Ok(out)
}

fn check_unchanged(file: &Found) -> Result<()> {
    match fs::metadata(&file.source) {
        Ok(now) if now.len() == file.size && now.modified().ok() == file.modified => Ok(()),
        _ => Err(bocage_blob::Error::Changed(file.source.clone()).into()),
    }
}

fn warnings(listing: &Listing) -> Vec<String> {
    let paths = || listing.files.iter().map(|file| file.path.as_str());
    let is_clutter =
        |path: &&str| matches!(media::file_name(path), ".DS_Store" | ".gitignore" | ".gitkeep" | ".nojekyll");
    let warnings = [
        list("dotfiles are not published", listing.hidden.iter().map(String::as_str).filter(|path| !is_clutter(path))),
        private_files(listing),
        list("these files are not interpreted", paths().filter(|path| matches!(*path, "_headers" | "_redirects"))),
        dependencies(listing),
    ];
    warnings.into_iter().flatten().collect()
}

fn private_files(listing: &Listing) -> Option<String> {
    let looks_private = |path: &&str| {
        matches!(media::file_name(path), "id_rsa" | "id_ecdsa" | "id_ed25519")
            || matches!(media::extension(path).as_deref(), Some("env" | "key" | "pem" | "p12" | "pfx"))
    };
    let paths = listing.files.iter().map(|file| file.path.as_str());
    list("these files look private, but will be public", paths.filter(looks_private))
}

fn dependencies(listing: &Listing) -> Option<String> {
    let has_any = listing.files.iter().any(|file| file.path.starts_with("node_modules/"));
    has_any.then(|| "node_modules will be public; check that this is the build's output directory".into())
}

fn list<'a>(what: &str, mut paths: impl Iterator<Item = &'a str>) -> Option<String> {
    let shown = paths.by_ref().take(NAMES_SHOWN_MAX).collect::<Vec<_>>().join(", ");
    match paths.count() {
        0 => (!shown.is_empty()).then(|| format!("{what}: {shown}")),
        more => Some(format!("{what}: {shown} and {more} more")),
    }
}
