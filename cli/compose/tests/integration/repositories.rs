//! Git URLs as build contexts.

use bocage_compose::{Error, internal::Repository};
use bocage_image::Source;

use crate::{fails, load, web};

fn repository(context: &str) -> Result<Option<Repository>, Error> {
    let project = load(web(&format!("build: '{context}'")), &[])?;
    let Source::Build(build) = &project.images["web"] else { panic!("{context} is not built") };
    Ok(Repository::of(&build.context))
}

#[test]
fn a_url_names_a_repository_a_reference_and_a_directory() {
    for (context, expected) in [
        ("https://git.test/shop.git", "https://git.test/shop.git HEAD "),
        ("https://ada:secret@git.test/shop#v1.2:apps/web/", "https://git.test/shop v1.2 apps/web"),
        ("git@git.test:ada/shop.git#:web", "git@git.test:ada/shop.git HEAD web"),
        ("ssh://git@git.test:2222/shop.git#pull/7/head", "ssh://git.test:2222/shop.git pull/7/head "),
        ("github.com/ada/shop", "https://github.com/ada/shop HEAD "),
    ] {
        let found = repository(context).unwrap().unwrap();
        assert_eq!(format!("{found} {} {}", found.reference, found.directory), expected);
    }
    for local in ["./github.com/ada/shop", "shop.git", "./c#"] {
        assert_eq!(repository(local).unwrap(), None, "{local}");
    }
}

#[test]
fn another_remote_context_is_rejected_without_its_password() {
    for (rest, expected) in [
        ("shop.tar.gz", "archive"),
        ("shop.git?branch=main", "query"),
        ("shop.git#--upload-pack=a", "invalid reference"),
        ("shop.git#main:../other", "outside its repository"),
    ] {
        let error = fails(repository(&format!("https://ada:secret@git.test/{rest}")), expected);
        assert!(!error.to_string().contains("secret"));
    }
    fails(repository("docker-image://alpine"), "unknown scheme");
}
