//! `bocage init`, which needs no node.
use std::fs;

use crate::common::{Person, root};

#[test]
fn every_template_has_a_valid_manifest_and_prints_its_build_commands() {
    for (template, source, build) in [
        ("rust", "src/lib.rs", "cargo build"),
        ("JS", "src/app.js", "npm run build"),
        ("python", "app.py", "componentize-py"),
    ] {
        let person = Person::new();
        let out = person.types(&["init", "My Shop", "--template", template]).out;
        assert!(out.starts_with("cd 'My Shop'\n") && out.contains(build), "{out}");
        assert!(person.path("My Shop").join(source).is_file());
        assert!(fs::read_to_string(person.path("My Shop/bocage.toml")).unwrap().starts_with("app = \"my-shop\""));
        person.types(&["deploy", "My Shop"]).failed(3, &["app.wasm", "build the component first"]);
    }
}

#[test]
fn existing_files_are_never_overwritten() {
    let person = Person::new();
    let mine = [person.has("shop/src/lib.rs", "mine"), person.has("shop/README.md", "mine")];
    person.types(&["init", "shop"]).failed(4, &["src/lib.rs", "nothing was written"]);
    assert!(!person.path("shop/bocage.toml").exists());
    assert_eq!(person.asks(&["init", "shop", "--template", "python"])["app"], "shop");
    assert_eq!(mine.map(|path| fs::read_to_string(path).unwrap()), ["mine"; 2]);
}

#[test]
fn a_failure_leaves_no_files() {
    let person = Person::new();
    person.types(&["init", "--name", "My Shop"]).failed(2, &["invalid app name"]);
    person.types(&["init", "商店"]).failed(2, &["--name"]);
    person.has("wit", "not a directory");
    person.types(&["init"]).failed(1, &["cannot create", "wit"]);
    person.types(&["deploy"]).failed(3, &["no manifest", "bocage init"]);
}

#[test]
fn every_catalogue_app_translates_without_warnings_and_is_pinned_stateful_and_protected() {
    let person = Person::new();
    let listing = person.asks(&["catalog"]);
    let apps = listing["apps"].as_array().unwrap();
    assert!(apps.len() >= 12);
    assert_eq!(fs::read_dir(root().join("cli/catalog")).unwrap().count(), apps.len() + 1);
    for app in apps {
        let name = app["name"].as_str().unwrap();
        let out = person.types(&["init", name, "--from", name, "--name", "mine"]).out;
        assert!(out.ends_with("bocage deploy\nbocage secrets get mine ADMIN_PASSWORD\n"), "{out}");
        let mut input = bocage_compose::Input::new(&person.path(name), [].into());
        input.previous = Some(bocage_compose::Previous::default());
        let project = input.load().unwrap();
        assert!(project.generated.contains_key("ADMIN_PASSWORD") && !project.volumes.is_empty(), "{name}");
        assert_eq!(project.app.ingress.is_none(), app["description"].as_str().unwrap().ends_with("private"), "{name}");
        for image in project.images.values() {
            let bocage_image::Source::Reference { text, .. } = image else { panic!("{name} needs a build") };
            let version = text.rsplit(':').next().unwrap().split('-').next().unwrap();
            assert!(version.contains('.') && version.split('.').all(|it| it.parse::<u16>().is_ok()), "{text}");
        }
        assert_eq!((&project.name[..], &project.warnings[..]), ("mine", &[][..]), "{name}");
    }
    person.has("old/docker-compose.yml", "");
    person.types(&["init", "old", "--from", "PostgreSQL"]).failed(4, &["docker-compose.yml", "nothing was written"]);
    person.types(&["deploy", "catalog:wordpres"]).failed(3, &["no app \"wordpres\"", "wordpress"]);
}

fn with_code(files: &[(&str, &str)]) -> Person {
    // Without a `PATH`, the machine's own railpack or pack is not found.
    let person = Person::who_says("PATH", "");
    for (path, text) in files {
        person.has(&format!("shop/{path}"), text);
    }
    person
}

#[test]
fn existing_code_gets_a_dockerfile_for_its_framework_and_lock_file() {
    let check = |files: &[(&str, &str)], expected: &[&str]| {
        let person = with_code(files);
        person.types(&["deploy", "shop"]).failed(3, &["no manifest or Dockerfile", "bocage init"]);
        person.asks(&["init", "shop"]);
        let read = |file| fs::read_to_string(person.path("shop").join(file)).unwrap();
        bocage_protocol::manifest::Manifest::parse_in_full(&read("bocage.toml")).unwrap();
        let text = ["Dockerfile", ".dockerignore", "bocage.toml"].map(read).concat();
        assert!(expected.iter().chain(&["**/.env\n"]).all(|it| text.contains(it)) && !text.contains("{{"), "{text}");
        person.types(&["init", "shop"]).failed(4, &["already contains a Dockerfile"]);
    };
    let node = ("package.json", r#"{"scripts": {"start": "node a", "build": "vite"}, "dependencies": {"vite": "7"}}"#);
    check(&[node, ("package-lock.json", ""), (".nvmrc", "v22.1.0\r\n")], &["node:22-slim", "npm ci", "npm run build"]);
    check(&[node, ("pnpm-lock.yaml", "lockfileVersion: '9.0'")], &["pnpm@10", "pnpm install --frozen-lockfile"]);
    check(&[node, ("yarn.lock", "__metadata:"), ("fly.toml", "")], &["cli-dist@4", "--immutable"]);
    check(&[("package.json", "\u{feff}{\"dependencies\": {\"nuxt\": \"4\"}}")], &["node .output/server/index.mjs"]);
    check(&[("requirements.txt", ""), ("app.py", "site = Flask(__name__)"), node], &["'app:site'", "install gunicorn"]);
    check(&[("pyproject.toml", ""), ("uv.lock", ""), ("app/main.py", "api = FastAPI()")], &["uv sync", "app.main:api"]);
    check(&[("manage.py", ""), ("shop/wsgi.py", ""), ("poetry.lock", "")], &["poetry install", "shop.wsgi"]);
    check(&[("Pipfile", ""), ("Procfile", "release: ./up\r\nweb: run \"it\"\r\n")], &[r#""run \"it\""]"#, "\"./up\"]"]);
    check(&[("manage.py", ""), ("shop/wsgi.py", "")], &["pip install django"]);
    check(&[("index.php", "")], &["'DocumentRoot /var/www/html'", "EGPCS"]);
    let laravel = [("composer.json", "{}"), ("artisan", ""), ("public/index.php", ""), node];
    check(&laravel, &["html/public'", "\n[volumes", "FROM app AS assets", "\nARG BOCAGE_BUILD_ENV\n"]);
    check(&[("symfony.lock", ""), ("public/index.php", ""), (".env", ""), (".env.local", "")], &["\n!.env\napp = "]);
    check(&[("go.mod", ""), ("cmd/web/main.go", "package main\nfunc main() {}")], &["/server ./cmd/web"]);
    check(&[("Gemfile", "ruby '3.3.6'"), ("config.ru", "")], &["ruby:3.3.6-slim", "bundle add puma"]);
    check(&[("Gemfile", "gem 'propshaft'"), ("bin/rails", "")], &["assets:precompile", "/app/storage"]);
}

#[test]
fn a_front_end_project_is_pointed_to_its_built_site() {
    let person = with_code(&[("package.json", r#"{"devDependencies": {"vite": "7"}}"#), ("index.html", "")]);
    person.types(&["deploy", "shop"]).failed(2, &["npm run build", "bocage deploy shop/dist"]);
    assert_eq!(person.asks(&["init", "shop"])["files"], serde_json::json!(["bocage.toml"]));
    assert!(fs::read_to_string(person.path("shop/bocage.toml")).unwrap().ends_with("path = \"dist\"\nspa = true\n"));
}

#[test]
fn code_that_would_not_start_or_would_leak_gets_no_dockerfile() {
    for (files, code, cause) in [
        (&[("package.json", "{}")][..], 2, "Procfile"),
        (&[("package.json", "{,}")], 2, "line 1 column 2"),
        (&[("index.php", ""), ("Procfile", "```\nrelease: ./up\n```")], 2, "line 1: this line is a Markdown fence"),
        (&[("index.php", ""), ("symfony.lock", ""), (".env", ""), (".dockerignore", ".env*")], 4, "**/.env* !.env"),
        (&[("go.mod", "")], 2, "no main package"),
        (&[("index.php", ""), (".dockerignore", ".env.local")], 4, "would let .env into the image"),
    ] {
        let person = with_code(files);
        person.types(&["init", "shop"]).failed(code, &[cause]);
        person.asks(&["init", "shop", "--template", "rust"]);
        assert!(person.path("shop/Cargo.toml").exists() && !person.path("shop/Dockerfile").exists());
    }
}
