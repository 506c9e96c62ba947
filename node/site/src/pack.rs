//! Turns a directory into a tree. Compression happens here, once, so that nodes spend no CPU on it.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bocage_blob::{Builder, Local, Owner, PATH_BYTES_MAX, TREE_BYTES_MAX};
use brotli::enc::BrotliEncoderParams;
use bytes::Bytes;
use flate2::write::GzEncoder;
use rayon::prelude::*;

use crate::layout::{Encoding, INDEX, RULE_FILES, SPA_MARKER, VERSION_MARKER, rule_path};
use crate::walk::{Found, Listing, list, walk};
use crate::{Error, Result, exposure, media, rules};

/// Smaller files fit in one packet anyway.
const COMPRESS_BYTES_MIN: u64 = 256;
/// The input that is compressed at one time, and so the largest compressed file. The output is held in memory.
const COMPRESS_BYTES_MAX: u64 = 64 << 20;
/// About as quick as gzip's default. Every deploy compresses again, so the slow top qualities do not pay.
const BROTLI_QUALITY: i32 = 5;
/// More than the manifest entry of any compressed copy.
const ENTRY_BYTES_MAX: usize = 64 << 10;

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
    let mut warnings = [warnings(&listing), exposure::risks(&listing)?, rules::check(dir, &listing)?].concat();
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
    for file in &listing.rules {
        builder.add_file(&rule_path(&file.path), &file.source)?;
    }
    if !add_compressed(&mut builder, &listing.files)? {
        warnings.push("the site has so many files that some will be served uncompressed".into());
    }
    // Otherwise a file and its compressed copies could differ.
    listing.files.iter().chain(&listing.rules).try_for_each(check_unchanged)?;
    Ok(Packed { local: builder.finish(), files: listing.files.len(), warnings })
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
    let is_misplaced = |path: &&str| {
        let name = media::file_name(path).to_ascii_lowercase();
        name == "netlify.toml" || RULE_FILES.contains(&name.trim_end_matches(".txt"))
    };
    let warnings = [
        list("dotfiles are not published", listing.hidden.iter().map(String::as_str).filter(|path| !is_clutter(path))),
        list(
            "only /_redirects and /_headers hold rules, so these are ordinary public files",
            paths().filter(is_misplaced),
        ),
    ];
    warnings.into_iter().flatten().collect()
}
