//! The HTTP peers. None writes an access log. A returned string is the server's address.
use serde_json::json;

use super::{
    HELLO,
    cases::{FILE_BYTES, PAGE_BYTES, WEB_CLIENTS},
    load::Load,
    servers::{Servers, free_address},
};

pub(super) async fn wasmtime(servers: &mut Servers) -> anyhow::Result<String> {
    let address = free_address()?;
    servers.write("hello.wasm", HELLO)?;
    servers.start(&format!("wasmtime serve -S cli --addr {address} hello.wasm"), &address).await?;
    Ok(address)
}

/// The container's counterpart behind a proxy. Its CPU does not count either.
pub(super) async fn app(servers: &mut Servers) -> anyhow::Result<String> {
    let address = nginx_file(PAGE_BYTES, servers).await?;
    servers.exclude_running();
    Ok(address)
}

pub(super) async fn nginx_file(bytes: usize, servers: &mut Servers) -> anyhow::Result<String> {
    servers.write("index.html", "x".repeat(bytes))?;
    nginx("", "root .;", servers).await
}

pub(super) async fn nginx_proxy(app: &str, servers: &mut Servers) -> anyhow::Result<String> {
    let upstream = format!("upstream app {{ server {app}; keepalive {WEB_CLIENTS}; }}");
    nginx(&upstream, "proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection '';", servers).await
}

pub(super) async fn nginx_cache(app: &str, servers: &mut Servers) -> anyhow::Result<String> {
    let location = format!("proxy_pass http://{app}; proxy_cache pages; proxy_cache_valid 200 1d;");
    nginx("proxy_cache_path pages keys_zone=pages:1m;", &location, servers).await
}

/// One process.
async fn nginx(upstream: &str, location: &str, servers: &mut Servers) -> anyhow::Result<String> {
    let address = free_address()?;
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path {it};")).concat();
    let server = format!("server {{ listen {address}; keepalive_requests 1000000; location / {{ {location} }} }}");
    let http = format!("http {{ access_log off; {temporary} {upstream} {server} }}");
    servers.write("nginx.conf", format!("daemon off; master_process off; pid nginx.pid; events {{}} {http}"))?;
    servers.start("nginx -p . -e stderr -c nginx.conf", &address).await?;
    Ok(address)
}

pub(super) async fn traefik(app: &str, servers: &mut Servers) -> anyhow::Result<String> {
    let address = free_address()?;
    let settings = json!({
        "global": { "checkNewVersion": false, "sendAnonymousUsage": false },
        "entryPoints": { "web": { "address": address } },
        "providers": { "file": { "filename": "routes.yaml", "watch": false } },
    });
    let routes = json!({ "http": {
        "routers": { "app": { "rule": "Host(`localhost`)", "service": "app" } },
        "services": { "app": { "loadBalancer": { "servers": [{ "url": format!("http://{app}") }] } } },
    }});
    servers.write("traefik.yaml", format!("{settings:#}"))?;
    servers.write("routes.yaml", format!("{routes:#}"))?;
    servers.start("traefik --configFile=traefik.yaml", &address).await?;
    Ok(address)
}

pub(super) async fn caddy(servers: &mut Servers) -> anyhow::Result<Load> {
    let address = free_address()?;
    let site = address.replace("127.0.0.1", "localhost");
    let global = "{\nadmin off\nskip_install_trust\nauto_https disable_redirects\n}";
    servers.write("index.html", [b'x'; FILE_BYTES])?;
    servers.write("Caddyfile", format!("{global}\n{site} {{\nbind 127.0.0.1\ntls internal\nfile_server\n}}\n"))?;
    servers.start("caddy run", &address).await?;
    Ok(Load::https(&address, &site))
}
