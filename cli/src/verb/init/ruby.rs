//! The Dockerfile of a Rails or Rack app.
use bocage_client::{failure::Failure, project::source::Code};

use super::{
    existing::{Recipe, command, pinned, render, run_with_variables, version},
    node,
};

const TEMPLATE: &str = include_str!("../../../templates/docker/ruby");

pub(super) fn recipe(code: Code) -> Result<Recipe, Failure> {
    let (gemfile, lock) = (code.read("Gemfile"), code.read("Gemfile.lock"));
    let uses = |gem: &str| {
        let names_it = |line: &str| line.trim_start().starts_with("gem") && line.split(['"', '\'']).nth(1) == Some(gem);
        gemfile.lines().any(names_it) || lock.contains(&format!(" {gem} ("))
    };
    let mut recipe = Recipe { ignored: ".bundle\nlog\nstorage\ntmp\nvendor/bundle\n", ..Recipe::default() };
    let mut build = Vec::new();
    let start = if code.has("bin/rails") {
        if code.has("package.json") {
            let tools = node::tools(code, &code.json("package.json")?);
            build.extend([tools.beside_another_language(), format!("RUN {}", tools.install)]);
        }
        if uses("propshaft") || uses("sprockets-rails") {
            let precompile = "SECRET_KEY_BASE=unused bundle exec rails assets:precompile && rm -rf node_modules";
            build.push(run_with_variables(precompile));
        }
        recipe.volume = Some("/app/storage");
        recipe.secret = Some(if code.has("config/master.key") {
            ("RAILS_MASTER_KEY", "cat config/master.key")
        } else {
            ("SECRET_KEY_BASE", "openssl rand -hex 64")
        });
        recipe.note = Some("Only storage/ is kept, so put an SQLite database there in config/database.yml.");
        let prepare = if code.has("config/database.yml") { "bundle exec rails db:prepare && " } else { "" };
        Some(format!("rm -f tmp/pids/server.pid; {prepare}exec bundle exec rails server -b 0.0.0.0 -p $PORT"))
    } else if code.has("config.ru") {
        build.extend((!uses("puma")).then(|| "RUN bundle add puma".into()));
        Some("bundle exec puma -b tcp://0.0.0.0:$PORT".into())
    } else {
        (uses("sinatra") && code.has("app.rb")).then(|| "bundle exec ruby app.rb".into())
    };
    let declared = gemfile.lines().find_map(|line| line.strip_prefix("ruby ")?.split(['"', '\'']).nth(1));
    let pin = pinned(code, &[".ruby-version"]);
    let version = version(pin.as_deref().or(declared).unwrap_or_default(), 3, "3.4");
    recipe.dockerfile =
        render(TEMPLATE, &[("version", &version), ("build", &build.join("\n")), ("command", &command(code, start)?)]);
    Ok(recipe)
}
