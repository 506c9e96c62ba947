use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;

use bocage_site::{Error, Options, pack};

use crate::common::{OWNER, directory, named, noise};

#[track_caller]
fn assert_rejected(dir: &Path, words: &[&str]) {
    let message = pack(dir, OWNER, &Options::default()).unwrap_err().to_string();
    assert!(words.iter().all(|word| message.contains(word)) && message.lines().count() == 2, "{message}");
}

#[test]
fn hidden_and_excluded_files_stay_out_and_inner_links_are_followed() {
    let dir = named(&[".env", ".git/HEAD", ".well-known/a", ".well-known/.b", "v1/c", "bocage.toml", "wip/d", "e.key"]);
    for (link, target) in [("latest", "v1"), ("alias", "v1/c"), (".#lock", "nowhere"), ("peek", "wip/d"), ("up", "..")]
    {
        symlink(target, dir.path().join(link)).unwrap();
    }
    let exclude = vec![dir.path().join("bocage.toml"), "wip".into(), "up".into(), "absent".into()];
    let packed = pack(&dir, OWNER, &Options { spa: false, exclude }).unwrap();
    let paths: Vec<_> = packed.local.tree().files().iter().map(|file| &file.path).collect();
    assert_eq!(paths, [".bocage/site-1", ".well-known/a", "alias", "e.key", "latest/c", "v1/c"]);
    assert_eq!(packed.files, 5);
    assert_eq!(packed.warnings[0], "dotfiles are not published: .#lock, .env, .git, .well-known/.b");
    assert!(packed.warnings[1].ends_with("public: e.key") && packed.warnings[2].contains("no index.html"));
}

#[test]
fn bad_links_are_named_with_a_fix() {
    for (target, cause) in [
        ("../../private", "outside the site"),
        ("../..", "outside the site"),
        ("../.git/HEAD", "hidden"),
        ("..", "loop"),
        ("link", "cannot be followed"),
        ("absent", "cannot be followed"),
    ] {
        let dir = named(&["private", "public/.git/HEAD", "public/docs/index.html"]);
        symlink(target, dir.path().join("public/docs/link")).unwrap();
        assert_rejected(&dir.path().join("public"), &["public/docs/link", cause]);
    }
}

#[test]
fn unusable_directories_are_named_with_a_fix() {
    let dir = named(&["empty/.env", "socket/a", "name/a", "app/a", &format!("deep/{}a", "d/".repeat(130))]);
    let path = |name: &str| dir.path().join(name);
    let _listener = UnixListener::bind(path("socket/s")).unwrap();
    fs::write(path("name").join(OsStr::from_bytes(b"caf\xe9")), "").unwrap();
    assert_rejected(&path("empty"), &["empty has no files"]);
    assert_rejected(&path("absent"), &["absent is not a directory"]);
    assert_rejected(&path("app/a"), &["not a directory"]);
    assert_rejected(&path("socket"), &["socket/s is a socket"]);
    assert_rejected(&path("name"), &["name/caf", "UTF-8"]);
    assert_rejected(&path("deep"), &["128 directory levels"]);
    assert!(matches!(pack(path("app"), OWNER, &Options { spa: true, exclude: vec![] }), Err(Error::NoIndex(_))));
}

#[test]
fn packing_is_deterministic_and_compresses_only_where_it_pays() {
    let (text, random) = (b"text ".repeat(500), noise(2000));
    let mut files = [("index.html", &text[..]), ("a.png", &text), ("random.txt", &random), ("tiny.css", b"a{}")];
    let first = pack(directory(&files), OWNER, &Options::default()).unwrap();
    files.reverse();
    assert_eq!(first.local.tree(), pack(directory(&files), OWNER, &Options::default()).unwrap().local.tree());
    let paths: Vec<_> = first.local.tree().files().iter().map(|file| &file.path).take(3).collect();
    assert_eq!(paths, [".bocage/br/index.html", ".bocage/gzip/index.html", ".bocage/site-1"]);
    assert!(first.warnings.is_empty());
}
