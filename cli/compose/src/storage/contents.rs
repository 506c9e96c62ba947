//! Tells an app's data from its code and configuration, by looking at a bind mount's source.

use std::{
    fs::File,
    io::{ErrorKind, Read as _},
    path::{Path, PathBuf},
};

use walkdir::WalkDir;

/// Files that only keep an empty directory in version control.
const PLACEHOLDERS: &str = ".gitkeep .keep .gitignore .DS_Store";
const DATA_TARGETS: &str = "/var/lib/postgresql /var/lib/pgsql /var/lib/mysql /var/lib/mongodb /data/db /data/configdb \
    /var/lib/redis /var/opt/mssql /usr/share/elasticsearch/data /usr/share/opensearch/data /var/lib/rabbitmq \
    /var/lib/cassandra /var/lib/clickhouse /var/lib/influxdb /var/lib/influxdb2 /var/lib/kafka /opt/couchdb/data \
    /cockroach/cockroach-data /meili_data /qdrant/storage /prometheus /bitnami";
const DATA_FILES: &str = "PG_VERSION ibdata1 WiredTiger dump.rdb appendonlydir .minio.sys data.mdb level.dat acme.json";
const DATA_WORDS: &str = "data appdata userdata pgdata db database storage upload uploads media library files \
    attachments documents photos backup backups repositories repos mail state consume export letsencrypt";
/// Written by apps that keep uploads beside their code.
const DATA_DIRECTORIES: &str =
    "wp-content/uploads uploads sites/default/files data/.ncdata data/.ocdata media_attachments";
const SOURCE_FILES: &str = "Dockerfile Containerfile package.json requirements.txt pyproject.toml manage.py go.mod \
    Gemfile composer.json Cargo.toml pom.xml app.py main.py";
const FILE_EXTENSIONS: &str = "conf cfg cnf ini json yaml yml toml xml env sh py js php sql pem crt key txt html \
    properties template db sqlite sqlite3";
/// Entries of one bind mount that are searched for a database.
const ENTRIES_MAX: usize = 5_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Contents {
    /// A directory that is missing or empty.
    Nothing,
    Data,
    /// Only a name suggests data.
    ProbablyData,
    /// Code or configuration, which each deploy must update.
    Other,
}

fn is_in(list: &str, name: Option<&std::ffi::OsStr>) -> bool {
    name.is_some_and(|name| list.split(' ').any(|it| name == it))
}

/// `is_separate` holds for the paths below `source` that have their own writable mount.
pub(super) fn of(source: &Path, written: &Path, target: &Path, is_separate: impl Fn(&Path) -> bool) -> Contents {
    if source.is_file() {
        return match source.metadata() {
            _ if is_database(source) => Contents::Data,
            Ok(it) if it.len() == 0 && !target.starts_with("/etc") => Contents::ProbablyData,
            _ => Contents::Other,
        };
    }
    if is_empty(source) {
        return Contents::Nothing;
    }
    if is_database_target(target) {
        return Contents::Data;
    }

    // A source tree may hold a development database.
    if (SOURCE_FILES.split(' ').any(|it| source.join(it).exists()) || crate::find(source).is_some())
        && !is_named_for_data(target)
    {
        return Contents::Other;
    }
    if find_database(source, &is_separate).is_some() {
        return Contents::Data;
    }
    let is_setting = target.starts_with("/etc") || target.iter().any(|it| it.to_string_lossy().ends_with(".d"));
    let has_uploads = DATA_DIRECTORIES.split(' ').map(|it| source.join(it)).any(|it| it.exists() && !is_separate(&it));
    let is_named =
        is_named_for_data(source) || written.starts_with("./data") || target.starts_with("/var/lib") || has_uploads;
    if is_named_for_data(target) || (is_named && !is_setting) { Contents::ProbablyData } else { Contents::Other }
}

pub(super) fn is_database_target(target: &Path) -> bool {
    DATA_TARGETS.split(' ').any(|it| target.starts_with(it))
}

pub(super) fn find_database(source: &Path, is_separate: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let entries = WalkDir::new(source).max_depth(4).sort_by_file_name().into_iter();
    let is_searched = |path: &Path| !is_separate(path) && !is_in(".git .venv node_modules", path.file_name());
    entries.filter_entry(|it| is_searched(it.path())).take(ENTRIES_MAX).find_map(|entry| match entry {
        Ok(entry) => Some(entry.into_path()).filter(|it| is_database(it)),
        // A directory that the user cannot read was written by a container.
        Err(error) => error.path().map(Into::into),
    })
}

pub(super) fn is_empty(path: &Path) -> bool {
    match path.read_dir() {
        Ok(entries) => entries.flatten().all(|it| is_in(PLACEHOLDERS, Some(&it.file_name()))),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

pub(super) fn is_named_for_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    is_in(DATA_WORDS, name.rsplit(['-', '_', '.']).next().map(AsRef::as_ref))
}

pub(super) fn is_named_as_file(path: &Path) -> bool {
    is_in(FILE_EXTENSIONS, path.extension()) || is_in("Caddyfile .env .htpasswd .htaccess", path.file_name())
}

pub(super) fn is_database(path: &Path) -> bool {
    let mut magic = [0; 16];
    let mut is_sqlite =
        || File::open(path).and_then(|mut it| it.read_exact(&mut magic)).is_ok() && magic == *b"SQLite format 3\0";
    is_in(DATA_FILES, path.file_name())
        || (path.is_file()
            && !path.ends_with("Thumbs.db")
            && (is_in("db sqlite sqlite3", path.extension()) || is_sqlite()))
}

/// In whole blocks, as a volume counts it.
pub(super) fn size_bytes(path: &Path) -> u64 {
    let entries = WalkDir::new(path).into_iter().flatten().filter_map(|it| it.metadata().ok());
    entries.fold(0, |sum, it| sum.saturating_add(it.len().max(1).next_multiple_of(4_096)))
}
