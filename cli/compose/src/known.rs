//! Well-known ports, images and service names. A wrong match keeps a port private, which is the safe mistake.

use bocage_image::Source;
use bocage_workload::Service;

/// Databases, caches and queues. These are never the public HTTP port, even on request.
pub(crate) const DATABASE_PORTS: &[u16] = &[
    1433, 1521, 2181, 2379, 2380, 3306, 3307, 4222, 5432, 5433, 5671, 5672, 6379, 6380, 6432, 7687, 9042, 9200, 9300,
    11211, 11300, 26257, 26379, 27017, 27018, 27019, 28015, 29092, 33060, 61616,
];
/// Never chosen by default.
const PRIVATE_PORTS: &[&[u16]] = &[
    DATABASE_PORTS,
    // Data stores with an HTTP API, or on a port that web apps also use.
    &[5984, 6333, 6334, 7474, 7700, 8086, 8108, 8123, 8529, 8983, 9092, 9093, 19530],
    // Mail and messaging.
    &[25, 110, 143, 465, 587, 993, 995, 1025, 1080, 1883, 2525, 8025, 8883, 15672],
    // Debuggers and remote control.
    &[2345, 2375, 2376, 5005, 5678, 5858, 6060, 9003, 9222, 9229, 9230, 35729, 40000],
    // TLS and other protocols that the edge cannot speak to a container.
    &[21, 22, 23, 53, 389, 443, 445, 636, 2222, 3389, 5044, 5900, 8443, 9443, 25565],
];
pub(crate) const WEB_PORTS: &[u16] = &[8080, 8000, 3000, 5000, 4000, 4200, 5173, 8888, 2368, 8501, 7860];
/// The HTTP ports of popular apps.
pub(crate) const APP_PORTS: &[u16] = &[
    1880, 2283, 2342, 3001, 4533, 5006, 5230, 5601, 5678, 8001, 8008, 8065, 8069, 8081, 8083, 8090, 8096, 8123, 8384,
    9000,
];

const BACKENDS: &str = "postgres postgresql postgis pgvector pgvecto timescaledb pgbouncer mysql mysqld mariadb \
    mariadbd percona mssql sqlservr mongo mongod mongodb redis redismod valkey keydb dragonfly memcached \
    elasticsearch opensearch logstash solr meilisearch typesense qdrant weaviate milvus chroma \
    cassandra scylla couchdb couchbase cockroach clickhouse influxdb questdb neo4j arangodb rethinkdb surrealdb \
    dynamodb libsql oracle etcd consul vault zookeeper prometheus loki minio localstack azurite ollama rabbitmq kafka \
    redpanda nats nsq pulsar activemq mosquitto emqx beanstalkd mailhog mailpit maildev mailcatcher mailserver smtp \
    smtp4dev inbucket postfix dovecot selenium";
const ADMIN_UIS: &str = "adminer phpmyadmin pgadmin pgadmin4 phppgadmin pgweb cloudbeaver dbgate mongo-express \
    redis-commander redisinsight phpredisadmin kibana opensearch-dashboards kafka-ui kafdrop akhq flower chronograf";
const BACKEND_SERVICES: &str = "db database cache queue broker";
/// Set by the official images, so they identify any image built on one.
const DATABASE_VARIABLES: [&str; 6] =
    ["PG_MAJOR", "MYSQL_MAJOR", "MARIADB_VERSION", "MONGO_MAJOR", "REDIS_DOWNLOAD_URL", "MEMCACHED_URL"];

const PROXIES: &str = "proxy nginx caddy traefik haproxy envoy gateway ingress";
const FRONTS: &str = "frontend front web webserver www ui client site";
const BACKS: &str = "api backend";
const WORKERS: &str = "worker workers cron scheduler sidekiq celery beat consumer jobs streaming exporter metrics";

/// How near to the visitor a service's name puts it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    Proxy,
    Front,
    Unknown,
    Back,
    Worker,
}

pub(crate) fn tier(service: &str) -> Tier {
    let name = service.to_lowercase();
    let is =
        |list: &str| name.split(|it: char| !it.is_ascii_alphabetic()).any(|word| list.split(' ').any(|it| it == word));
    let lists = [(WORKERS, Tier::Worker), (PROXIES, Tier::Proxy), (BACKS, Tier::Back), (FRONTS, Tier::Front)];
    lists.into_iter().find(|it| is(it.0)).map_or(Tier::Unknown, |it| it.1)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    App,
    AdminUi,
    /// A database, cache, queue, mail server or other dependency.
    Backend,
}

/// Uses the image's configuration once it is filled in.
pub(crate) fn role(service: &Service, source: Option<&Source>) -> Role {
    let (image, name) = (image_name(source), service.name.to_lowercase());
    let is = |list: &str| list.split(' ').any(|it| it == name || image.contains(&format!("-{it}-")));
    let arguments = service.arguments(None);
    let programs: Vec<_> = arguments
        .iter()
        .take(2)
        .filter_map(|it| it.rsplit('/').next())
        .map(|it| it.trim_end_matches("-server"))
        .collect();
    let runs_backend = BACKENDS.split(' ').chain(["php-fpm"]).any(|it| programs.contains(&it));
    let marked = service.image.config.env.iter().any(|(name, _)| DATABASE_VARIABLES.contains(&name.as_str()))
        && service.image.config.exposed_ports.iter().any(|port| DATABASE_PORTS.contains(port));
    if is(ADMIN_UIS) {
        Role::AdminUi
    } else if is(BACKENDS) || BACKEND_SERVICES.split(' ').any(|it| it == name) || runs_backend || marked {
        Role::Backend
    } else {
        Role::App
    }
}

pub(crate) fn is_private(port: u16, source: Option<&Source>) -> bool {
    let serves_http = [(5678, "-n8n-"), (8123, "-home-assistant-")]
        .iter()
        .any(|it| it.0 == port && image_name(source).contains(it.1));
    !serves_http && PRIVATE_PORTS.iter().any(|ports| ports.contains(&port))
}

/// The words of the repository or file name, each between dashes. Tags such as `umami:postgresql` would mislead.
fn image_name(source: Option<&Source>) -> String {
    let Some(Source::Reference { text, .. }) = source else { return String::new() };
    let (name, segments) = match text.split_once(':') {
        Some(("oci" | "oci-archive" | "docker-archive" | "docker-daemon" | "containers-storage", rest)) => (rest, 1),
        _ => (text.as_str(), 2),
    };
    let words: Vec<_> = name.rsplit('/').take(segments).filter_map(|it| it.split([':', '@']).next()).collect();
    format!("-{}-", words.join("-").to_lowercase().replace(['_', '.'], "-"))
}
