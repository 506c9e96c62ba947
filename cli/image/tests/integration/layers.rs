use bocage_image::scan_layer;
use tar::EntryType::{self, Directory, GNULongName, Link, Regular, Symlink, XGlobalHeader, XHeader};

use crate::{Home, fails};

fn header(kind: EntryType, name: &str, target: &str, size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_link_name_literal(target).unwrap();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_cksum();
    header.as_bytes().into()
}

fn layer(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    entries.iter().flat_map(|(kind, name, target)| header(*kind, name, target, 0)).chain([0; 1024]).collect()
}

#[test]
fn the_links_of_real_images_pass() {
    let bytes = layer(&[
        (Directory, "./", ""),
        (Regular, "/ko-app/shop", ""),
        (Link, "shop", "/ko-app/shop"),
        (Symlink, "bin/sh", "/bin/busybox"),
        (Symlink, "var/run", "../run"),
        (Regular, "var/run/pid", ""),
        (Symlink, "lib", "/usr/lib"),
        (Directory, "lib/", ""),
        (Regular, "lib/a..b", ""),
        (Regular, "etc/.wh..wh..opq", ""),
        (Symlink, "dangling", "../../x"),
    ]);
    assert_eq!(scan_layer(&bytes), Ok(bytes.len() as u64));
    assert_eq!(scan_layer(b""), Ok(0));
}

#[test]
fn escaping_entries_are_named() {
    for entries in [
        &[(Regular, "../x", "")][..],
        &[(Regular, "a/../../x", "")],
        &[(Regular, ".wh...", "")],
        &[(Symlink, ".", "/outside")],
        &[(Link, "x", "../outside")],
        &[(Link, "x", "/outside")],
        &[(Symlink, "a", "/outside"), (Regular, "./a/x", "")],
        &[(Symlink, "d/a", "../.."), (Link, "x", "d/a/y")],
        &[(Symlink, "a", "."), (Symlink, "a/a/b", ".."), (Regular, "b/x", "")],
        &[(Symlink, "d/a", ".."), (Link, "b", "d/a"), (Regular, "b/x", "")],
    ] {
        fails(scan_layer(&layer(entries)), "image-unsafe", &format!("{:?}", entries.last().unwrap().1));
    }
    fails(scan_layer(&layer(&[(Symlink, "a", "a"), (Regular, "a/x", "")])), "image-invalid", "loop");
}

#[test]
fn oversized_content_is_rejected_from_its_header() {
    fails(scan_layer(&header(Regular, "bomb", "", 8 << 30)), "image-too-large", "bomb");
    for kind in [XHeader, XGlobalHeader, GNULongName] {
        fails(scan_layer(&[header(kind, "x", "", 1 << 30), vec![b'a'; 2 << 20]].concat()), "image-too-large", "header");
    }
    fails(scan_layer(&vec![0; 17 << 20]), "image-too-large", "follow");
    fails(scan_layer(&header(Regular, "x", "", 10)), "image-invalid", "truncated");
    let home = Home::new();
    for format in ["gnu", "pax"] {
        let sparse = |size| {
            home.sh(&format!("truncate -s {size} hole; tar cSf layer --format {format} hole"));
            scan_layer(&std::fs::read(home.path("layer")).unwrap())
        };
        assert_eq!(sparse("1M"), Ok(10_240));
        fails(sparse("100G"), "image-too-large", "hole");
    }
}
