//! Finds files that do not look meant for the public: keys, databases, dependencies and a server's code.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::media::{extension, file_name, media_type};
use crate::walk::{Found, Listing, list, walk};
use crate::{Error, Options, Result};

/// How much of a site's file is searched for signs of a database or server code.
const HEAD_BYTES_MAX: u64 = 8 << 10;
/// How much of a page is searched for links to such code.
const PAGE_BYTES_MAX: u64 = 4 << 20;

const DATABASE_MAGIC: [&str; 3] = ["SQLite format 3\0", "PGDMP", "REDIS00"];
const DUMP_LINES: [&str; 7] = [
    "-- MySQL dump",
    "-- MariaDB dump",
    "-- PostgreSQL database",
    "-- phpMyAdmin SQL Dump",
    "-- Adminer",
    "-- Dumping data for table",
    "PRAGMA foreign_keys=OFF;",
];
const EXAMPLE_DIRECTORIES: &str = "_downloads _sources download downloads example examples sample samples snippets";
const PROJECT_FILES: &str = "Gemfile Pipfile Procfile composer.json config.ru go.mod pyproject.toml";
const ENTRY_POINTS: &str = "app application asgi main manage server settings wsgi";
const FRAMEWORKS: &str = "aiohttp bottle django falcon fastapi flask http.server net/http pyramid quart rack rails \
    roda sanic sinatra starlette streamlit tornado webrick";
const NODE_PACKAGES: &str = "@hapi/hapi @nestjs/core better-sqlite3 express fastify hono koa mongodb mongoose mysql \
    mysql2 nodemailer pg";

/// Describes files that [`crate::pack`] would publish although they do not look meant for the public. Blocks.
pub fn exposure(dir: impl AsRef<Path>, options: &Options) -> Result<Option<String>> {
    let risks = risks(&walk(dir.as_ref(), &options.exclude)?)?;
    Ok((!risks.is_empty()).then(|| risks.join("; ")))
}

pub(crate) fn risks(listing: &Listing) -> Result<Vec<String>> {
    let is_dependency = |file: &Found| file.path.starts_with("node_modules/");
    let (mut databases, mut code) = (Vec::new(), Vec::new());
    for file in listing.files.iter().filter(|file| !is_dependency(file) && !is_media(&file.path)) {
        let (path, head) = (file.path.as_str(), read(file, HEAD_BYTES_MAX)?);
        if is_database(path, &head) {
            databases.push(path);
        } else if is_server_code(path, &head) && !path.split('/').any(|name| among(EXAMPLE_DIRECTORIES, name)) {
            code.push(path);
        }
    }
    drop_downloads(&mut code, listing)?;
    let keys = listing.files.iter().map(|file| file.path.as_str()).filter(|path| is_key(path));
    let dependencies = "node_modules will be public; check that this is the build's output directory";
    let risks = [
        list("these files look private, but will be public", keys),
        list("these files look like databases", databases.into_iter()),
        list("these files look like server code, which a site shows and does not run", code.into_iter()),
        listing.files.iter().any(is_dependency).then(|| dependencies.into()),
    ];
    Ok(risks.into_iter().flatten().collect())
}

fn is_media(path: &str) -> bool {
    media_type(path)
        .is_some_and(|kind| ["image/", "font/", "text/html", "text/css"].iter().any(|it| kind.starts_with(it)))
}

fn is_key(path: &str) -> bool {
    among("id_rsa id_ecdsa id_ed25519", file_name(path)) || has_extension(path, "env key pem p12 pfx")
}

fn is_database(path: &str, head: &str) -> bool {
    let name = file_name(path).to_ascii_lowercase();
    let unpacked = name.rsplit_once('.').filter(|it| among("bak bz2 gz xz zip zst", it.1));
    let is_dump = || head.lines().any(|line| DUMP_LINES.iter().any(|it| line.starts_with(it)));
    DATABASE_MAGIC.iter().any(|magic| head.starts_with(magic))
        || among("pg_version ibdata1 wiredtiger", &name)
        || has_extension(&name, "sqlite sqlite3 sqlite-wal sqlite3-wal db-wal duckdb ibd mdb accdb")
        || unpacked.is_some_and(|(name, _)| has_extension(name, "sql sqlite sqlite3 db dump"))
        || (has_extension(&name, "sql") && (name.contains("dump") || name.contains("backup")))
        // Documentation can quote a dump.
        || (!has_extension(&name, "js md rst") && !path.contains("_sources/") && is_dump())
}

fn is_server_code(path: &str, head: &str) -> bool {
    let (name, is_shallow) = (file_name(path), path.matches('/').count() <= 1);
    if has_extension(name, "py rb go") {
        let is_framework =
            |word: &str| among(FRAMEWORKS, word) || word.split(['.', '/']).any(|it| among(FRAMEWORKS, it));
        let mut words =
            statements(head, &["import ", "from ", "require ", "\""]).flat_map(|it| it.split([' ', ',', '"', '\'']));
        (is_shallow && among(ENTRY_POINTS, &name[..name.len() - 3])) || words.any(is_framework)
    } else if has_extension(name, "js cjs mjs ts mts") {
        let imports = statements(head, &["import ", "const ", "let ", "var ", "require("]);
        let mut packages =
            imports.filter_map(|it| it.split_once("require(").or(it.split_once(" from "))?.1.split(['"', '\'']).nth(1));
        let listens = head.contains("createServer(");
        packages.any(|it| among(NODE_PACKAGES, it) || (listens && among("http https", it.trim_start_matches("node:"))))
            || statements(head, &["Bun.serve(", "Deno.serve("]).next().is_some()
    } else {
        is_server_page(name) || head.starts_with("<?php") || (is_shallow && among(PROJECT_FILES, name))
    }
}

fn is_server_page(path: &str) -> bool {
    has_extension(path, "php phtml asp aspx jsp cgi")
}

/// Long lines are left out, because a minified bundle can quote anything.
fn statements<'a>(text: &'a str, starts: &'a [&str]) -> impl Iterator<Item = &'a str> {
    text.lines().map(str::trim).filter(|line| line.len() < 200 && starts.iter().any(|it| line.starts_with(it)))
}

/// A file that a page links to is meant to be fetched. A plain link to a PHP page expects it to run.
fn drop_downloads(code: &mut Vec<&str>, listing: &Listing) -> Result<()> {
    for page in listing.files.iter().filter(|file| has_extension(&file.path, "html htm")) {
        if code.is_empty() {
            break;
        }
        let (text, mut linked) = (read(page, PAGE_BYTES_MAX)?, BTreeSet::new());
        for tag in text.split('<').filter_map(|it| Some(it.split_once('>')?.0)) {
            let attributes = || tag.split_whitespace().map(|it| it.split_once('=').unwrap_or((it, "")));
            let urls = attributes().filter(|it| among("href src", it.0)).map(|it| it.1.trim_matches(['"', '\'']));
            let is_download = |url: &&str| !is_server_page(url) || attributes().any(|it| it.0 == "download");
            linked.extend(urls.filter(is_download).map(|url| resolve(&page.path, url)));
        }
        code.retain(|path| !linked.contains(*path));
    }
    Ok(())
}

fn resolve(page: &str, url: &str) -> String {
    let mut names: Vec<_> = page.split('/').filter(|_| !url.starts_with('/')).collect();
    for name in [".."].into_iter().chain(url.split('/')) {
        match name {
            "" | "." => {}
            ".." => names.truncate(names.len().saturating_sub(1)),
            _ => names.push(name),
        }
    }
    names.join("/")
}

fn read(file: &Found, bytes: u64) -> Result<String> {
    let mut head = Vec::new();
    File::open(&file.source).and_then(|it| it.take(bytes).read_to_end(&mut head)).map_err(Error::io(&file.source))?;
    Ok(String::from_utf8_lossy(&head).trim_start_matches('\u{feff}').into())
}

fn has_extension(path: &str, extensions: &str) -> bool {
    extension(path).is_some_and(|it| among(extensions, &it))
}

fn among(words: &str, word: &str) -> bool {
    words.split(' ').any(|it| it == word)
}
