//! The Dockerfile of a PHP app, served by Apache.
use bocage_client::{
    failure::{Exit, Failure},
    project::source::Code,
};

use super::{
    existing::{Recipe, render, run_with_variables, version},
    node,
};

const TEMPLATE: &str = include_str!("../../../templates/docker/php");
const COMPOSER: &str = "COPY --from=docker.io/library/composer:2 /usr/bin/composer /usr/bin/
RUN COMPOSER_ALLOW_SUPERUSER=1 composer install --no-dev --no-interaction --optimize-autoloader \\
    && find . ! -user www-data -exec chown -h www-data:www-data {} +";
const LARAVEL: &str = r#"ENV APP_ENV=production LOG_CHANNEL=stderr DB_DATABASE=/var/www/html/storage/database.sqlite
RUN mkdir -p bootstrap/cache storage/app/public storage/logs storage/framework/cache storage/framework/sessions \
    storage/framework/views && touch "$DB_DATABASE" && ln -s ../storage/app/public public/storage
CMD ["sh", "-c", "runuser -u www-data -- php artisan migrate --force && exec apache2-foreground"]"#;
/// Symfony does not start without a `.env`.
const SYMFONY: &str = "ENV APP_ENV=prod\nRUN touch .env";
/// Symfony serves mapped assets by itself only in debug mode.
const ASSET_MAP: &str = "RUN runuser -u www-data -- php bin/console asset-map:compile";

pub(super) fn recipe(code: Code) -> Result<Recipe, Failure> {
    let root = ["/public", "/web", "/webroot", "/public_html", "/www", ""];
    let root =
        root.into_iter().find(|it| code.has(&format!(".{it}/index.php")) || code.has(&format!(".{it}/index.html")));
    let root = root.ok_or_else(|| {
        Failure::new(Exit::Usage, "source", format!("{} has no index.php", code.0.display()))
            .next("add one at the top or in public/")
    })?;
    let (composer, package) = (code.json("composer.json")?, code.json("package.json")?);
    let (mut recipe, mut build) = (Recipe::default(), Vec::<String>::new());
    if code.has("artisan") {
        build.push(LARAVEL.into());
        recipe.ignored = "vendor\nstorage\nbootstrap/cache\npublic/hot\npublic/storage\n";
        recipe.volume = Some("/var/www/html/storage");
        recipe.secret = Some(("APP_KEY", "openssl rand -hex 16"));
    } else if code.is_symfony() {
        build.push(SYMFONY.into());
        recipe.ignored = "vendor\nvar\nconfig/secrets/*/*.private.php\n";
        recipe.env_files = code.symfony_defaults();
        recipe.secret = Some(("APP_SECRET", "openssl rand -hex 16"));
    } else if composer.is_object() {
        recipe.ignored = "vendor\n";
    }
    build.extend(composer.is_object().then(|| COMPOSER.into()));
    build.extend(composer["require"].get("symfony/asset-mapper").map(|_| ASSET_MAP.into()));
    if package["scripts"]["build"].is_string() {
        let (tools, manager) = (node::tools(code, &package), code.package_manager());
        build.extend([
            "\n# An asset build may call php, as those of Laravel's starter kits do.\nFROM app AS assets".into(),
            tools.beside_another_language(),
            format!("RUN {}", tools.install),
            run_with_variables(&format!("{manager} run build && rm -rf node_modules")),
            format!("\nFROM app\nCOPY --from=assets --chown=www-data:www-data /var/www/html{root} .{root}"),
        ]);
    }
    let version = version(composer["require"]["php"].as_str().unwrap_or_default(), 2, "8.4");
    recipe.dockerfile = render(TEMPLATE, &[("version", &version), ("root", root), ("build", &build.join("\n"))]);
    Ok(recipe)
}
