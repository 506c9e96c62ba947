//! A new WebAssembly project, from a template in `cli/templates`.
use clap::ValueEnum;

use super::Scaffold;

/// Pairs each path in the project with the contents of that file in a template directory.
macro_rules! embed {
    ($directory:literal: $($path:literal),+) => {
        &[$(($path, include_str!(concat!("../../../templates/", $directory, "/", $path)))),+]
    };
}

type Files = &'static [(&'static str, &'static str)];

const MANIFEST: &str = include_str!("../../../templates/bocage.toml");
const WIT: Files = embed!(".": "wit/world.wit", "wit/deps/clocks.wit", "wit/deps/config.wit", "wit/deps/http.wit",
    "wit/deps/io.wit", "wit/deps/keyvalue.wit");

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Language {
    Rust,
    #[value(alias = "js")]
    Javascript,
    #[value(alias = "py")]
    Python,
}

struct Template {
    files: Files,
    build: &'static [&'static str],
    /// The file that `build` produces.
    component: &'static str,
    ignored: &'static str,
}

impl Language {
    pub(super) fn scaffold(self, app: &str) -> Scaffold {
        let template = self.template();
        let manifest = MANIFEST.replace("{{app}}", app).replace("{{component}}", template.component);
        let sources = template.files.iter().chain(WIT).map(|(path, text)| (*path, (*text).to_owned()));
        let readme =
            format!("# {app}\n\nBuild and deploy:\n\n```sh\n{}\nbocage deploy\n```\n", template.build.join("\n"));
        Scaffold {
            files: [("bocage.toml", manifest)].into_iter().chain(sources).collect(),
            // A new repository often has these two, and the build does not need them.
            optional: vec![("README.md", readme), (".gitignore", format!(".env\n{}", template.ignored))],
            build: template.build.iter().map(|&it| it.into()).collect(),
            ..Scaffold::default()
        }
    }

    fn template(self) -> Template {
        match self {
            Self::Rust => Template {
                files: embed!("rust": "Cargo.toml", "src/lib.rs"),
                build: &["rustup target add wasm32-wasip2", "cargo build --release --target wasm32-wasip2"],
                component: "target/wasm32-wasip2/release/app.wasm",
                ignored: "/target/\n",
            },
            Self::Javascript => Template {
                files: embed!("javascript": "package.json", "src/app.js"),
                build: &["npm install", "npm run build"],
                component: "app.wasm",
                ignored: "/app.wasm\n/dist/\n/node_modules/\n",
            },
            Self::Python => Template {
                files: embed!("python": "requirements.txt", "app.py"),
                build: &[
                    "python3 -m venv .venv",
                    ".venv/bin/pip install -r requirements.txt",
                    ".venv/bin/componentize-py --wit-path wit --world app componentize app --output app.wasm",
                ],
                component: "app.wasm",
                ignored: "/app.wasm\n/.venv/\n__pycache__/\n",
            },
        }
    }
}
