use bocage_site::{Options, exposure};

use crate::common::directory;

fn risk(path: &str, content: &str, page: &str) -> Option<String> {
    let dir = directory(&[(path, content.as_bytes()), ("guide/index.html", page.as_bytes())]);
    exposure(dir, &Options::default()).unwrap()
}

#[test]
fn server_code_and_databases_are_named() {
    let page = "<a href='../contact.php'>app.py</a> <a href='https://a.test/app.py'> <a href='/data/store'>";
    for (path, content) in [
        ("app.py", ""),
        ("src/shop/views.py", "\u{feff}from django.http import Http404\r\n"),
        ("contact.php", ""),
        ("inc/config.inc", "<?php $password = 1;"),
        ("web.rb", "require 'sinatra/base'"),
        ("Gemfile", ""),
        ("cmd/web/run.go", "import (\n\t\"net/http\"\n)"),
        ("backend/go.mod", ""),
        ("index.js", "const app = require('express')()"),
        ("api/run.ts", "import http from \"node:http\";\nhttp.createServer(f)"),
        ("data/store", "SQLite format 3\0"),
        ("downloads/shop.bin", "PGDMP"),
        ("shop.sql", "--\n-- PostgreSQL database dump\n"),
        ("old/shop.SQL.gz", ""),
        ("pg/PG_VERSION", "17"),
    ] {
        assert!(risk(path, content, page).is_some_and(|it| it.ends_with(path)), "{path}");
    }
}

#[test]
fn built_sites_and_their_downloads_pass() {
    let bundle = format!("const a = `require('express')`;{}", "b();".repeat(100));
    for (path, content, page) in [
        ("app.py", "import flask", "<a class=b href=\"../app.py\">"),
        ("guide/main.py", "", "<script type=py src=./main.py></script>"),
        ("hello.php", "<?php", "<a href='/hello.php' download>"),
        ("_downloads/1f/app.py", "import flask", ""),
        ("examples/index.php", "<?php", ""),
        ("requirements.txt", "mkdocs", ""),
        ("hooks.py", "import re", ""),
        ("app.js", "import { h } from 'preact'", ""),
        ("assets/page.js", &bundle, ""),
        ("schema.sql", "CREATE TABLE a (b int);", ""),
        ("_sources/backup.md.txt", "-- MySQL dump", ""),
        ("Thumbs.db", "", ""),
    ] {
        assert_eq!(risk(path, content, page), None);
    }
}
