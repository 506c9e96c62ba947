//! The Dockerfile of a Python app.
use bocage_client::{failure::Failure, project::source::Code};
use serde_json::Value;

use super::existing::{Recipe, command, copy_and_install, names, pinned, render, version};

const TEMPLATE: &str = include_str!("../../../templates/docker/python");
const MODULES: [&str; 8] = ["wsgi", "asgi", "main", "app", "server", "api", "streamlit_app", "__init__"];
const GUNICORN: &str = "gunicorn --bind 0.0.0.0:$PORT --threads 8";
const DJANGO: &str = "In Django's settings, set ALLOWED_HOSTS, turn DEBUG off, serve static files with WhiteNoise, and \
                      move an SQLite database to a volume.";

pub(super) fn recipe(code: Code) -> Result<Recipe, Failure> {
    let toml = |file| toml::from_str::<Value>(&code.read(file)).unwrap_or_default();
    let (project, pipfile) = (toml("pyproject.toml"), toml("Pipfile"));
    let declared = [
        &project["project"]["requires-python"],
        &project["tool"]["poetry"]["dependencies"]["python"],
        &pipfile["requires"]["python_version"],
    ];
    let pin = pinned(code, &[".python-version", "runtime.txt"]);
    let wanted = pin.as_deref().or_else(|| declared.into_iter().find_map(Value::as_str)).unwrap_or_default();
    let command = command(code, django(code).or_else(|| start(code)))?;
    let mut build = vec![install(code, &project)];
    // This keeps a version that the project has locked.
    let servers = ["gunicorn", "uvicorn"].into_iter().filter(|it| command.contains(it));
    build.extend(servers.map(|server| format!("RUN pip install {server}")));
    Ok(Recipe {
        dockerfile: render(
            TEMPLATE,
            &[("version", &version(wanted, 2, "3.13")), ("build", &build.join("\n")), ("command", &command)],
        ),
        ignored: "**/__pycache__\n.venv\nvenv\n",
        note: code.has("manage.py").then_some(DJANGO),
        ..Recipe::default()
    })
}

fn install(code: Code, project: &Value) -> String {
    let (tool, arguments) = if code.has("uv.lock") {
        ("uv", "sync --active --inexact --no-dev --python /venv --frozen")
    } else if code.has("poetry.lock") || project["tool"]["poetry"].is_object() {
        ("poetry", if code.has("src") { "install --only main" } else { "install --only main --no-root" })
    } else if code.has("Pipfile") {
        ("pipenv", if code.has("Pipfile.lock") { "sync" } else { "install" })
    } else if code.has("requirements.txt") {
        let needs_code = code.read("requirements.txt").lines().any(|it| it.starts_with(['-', '.']) || it.contains('/'));
        return copy_and_install((!needs_code).then_some("requirements.txt"), "pip install -r requirements.txt");
    } else if project["project"].is_object() {
        ("uv", "sync --active --inexact --no-dev --python /venv")
    } else if code.has("manage.py") {
        // `django-admin startproject` lists no dependencies.
        return "# Add a requirements.txt to pin this.\nRUN pip install django\nCOPY . .".into();
    } else {
        return "COPY . .".into();
    };
    format!("RUN python -m venv /tool && /tool/bin/pip install {tool}\nCOPY . .\nRUN /tool/bin/{tool} {arguments}")
}

/// Its commands run at the start, because the settings may need secrets.
fn django(code: Code) -> Option<String> {
    let package =
        names(code, ".").into_iter().find(|it| code.has("manage.py") && code.has(&format!("{it}/wsgi.py")))?;
    let has_static = ["settings.py", "settings/base.py", "settings/production.py"]
        .iter()
        .any(|file| code.read(&format!("{package}/{file}")).contains("\nSTATIC_ROOT"));
    let collect = if has_static { "python manage.py collectstatic --no-input && " } else { "" };
    Some(format!("{collect}python manage.py migrate --no-input && exec {GUNICORN} {package}.wsgi"))
}

fn start(code: Code) -> Option<String> {
    let others = names(code, ".").into_iter().chain(names(code, "src").into_iter().map(|it| format!("src/{it}")));
    let others = others.filter(|it| !it.starts_with('.') && !it.starts_with("test")).map(|it| it + "/");
    let directories = [String::new(), "app/".into()].into_iter().chain(others);
    let mut files = directories.flat_map(|directory| MODULES.map(|module| format!("{directory}{module}.py")));
    files.find_map(|file| server(&file, &code.read(&file))).or_else(|| {
        ["main.py", "app.py", "server.py"].iter().find(|file| code.has(file)).map(|file| format!("python {file}"))
    })
}

/// The command that serves the app which this file defines.
fn server(file: &str, text: &str) -> Option<String> {
    let (path, file_in_path) = file.strip_prefix("src/").map_or(("", file), |rest| ("PYTHONPATH=src ", rest));
    let module = file_in_path.trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".");
    let instance = |class: &str| {
        let mut globals =
            text.lines().filter(|it| it.starts_with(char::is_alphabetic)).filter_map(|it| it.split_once('='));
        globals.find(|(_, value)| value.contains(class)).and_then(|(name, _)| name.split([':', ' ']).next())
    };
    let has_factory = |class: &str| text.contains(class) && text.contains("def create_app(");
    let asgi = ["FastAPI(", "Starlette(", "Litestar(", "Quart("].into_iter().find_map(instance);
    if let Some(app) = asgi.or_else(|| has_factory("FastAPI(").then_some("create_app --factory")) {
        return Some(format!("{path}uvicorn --host 0.0.0.0 --port $PORT {module}:{app}"));
    }
    if let Some(app) = instance("Flask(").or_else(|| has_factory("Flask(").then_some("create_app()")) {
        return Some(format!("{path}{GUNICORN} '{module}:{app}'"));
    }
    text.contains("import streamlit")
        .then(|| format!("streamlit run {file} --server.port $PORT --server.headless true"))
}
