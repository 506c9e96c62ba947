use bocage_image::{pack_bytes, pack_files};

use crate::{Home, fails};

#[test]
fn packing_keeps_only_names_content_links_file_times_and_executable_bits() {
    let home = Home::new();
    home.sh(
        "umask 077; mkdir -p a/.git; cd a; printf hi > text; echo > run; chmod u+x run; ln -s ../out link; mkfifo pipe
        cd ..; cp -a a b; chmod 666 b/text; touch -d 2001-01-01 b; ln -s b alias",
    );
    let pack = |name| pack_files(&home.path(name), &home.path("cache"));
    let (layer, path) = pack("a").unwrap();
    assert_eq!(layer, pack("alias").unwrap().0);
    let listing = home.sh(&format!("tar tvf {} | tr -s ' ' | cut -d' ' -f1,2,6-", path.display()));
    let expected = [
        "drwxr-xr-x 0/0 data",
        "lrwxrwxrwx 0/0 data/link -> ../out",
        "-rwxr-xr-x 0/0 data/run",
        "-rw-r--r-- 0/0 data/text",
    ];
    assert_eq!(listing.lines().collect::<Vec<_>>(), expected);
    let undated = pack_bytes(b"hi", &home.path("cache")).unwrap();
    assert_ne!(pack("a/text").unwrap(), undated);
    home.sh("touch -d 1970-01-02 a/text");
    assert_eq!(pack("a/text").unwrap(), undated);
    assert_eq!(pack("").unwrap(), pack("").unwrap(), "the cache is not packed into itself");
    fails(pack("a/pipe"), "image-io", "not a regular file");
}
