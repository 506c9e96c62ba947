//! Components beside `wasmtime serve`, and static files beside nginx and Caddy.
use anyhow::{Context as _, ensure};

use super::{
    Case, Load, http1,
    servers::{Servers, free_address, retry},
};
use crate::{demo::Demo, h2load::H2load};

const HELLO: &[u8] = include_bytes!("../../../examples/fixtures/hello/hello.wasm");
const PAGE: &[u8] = &[b'x'; 4 << 10];
const CLIENTS: usize = 32;

pub(super) async fn components(demo: &Demo, servers: &mut Servers) -> anyhow::Result<Vec<Case>> {
    let app = demo.deploy_component("hello", HELLO, "")?;
    let other = demo.said.nodes.iter().find(|node| node.pid != app.node.pid).context("the demo has one node")?;
    let (mut direct, mut proxied) = (None, None);
    if servers.has("wasmtime") {
        let address = free_address()?;
        servers.write("hello.wasm", HELLO)?;
        servers.start(&format!("wasmtime serve -S cli --addr {address} hello.wasm"), &address).await?;
        direct = Some(http1(&address, "localhost", "/"));
        let upstream = format!("upstream app {{ server {address}; keepalive {CLIENTS}; }}");
        let proxy = "proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection '';";
        proxied = nginx(servers, &upstream, proxy).await?;
    }
    Ok(vec![
        case("hello, local instance", 6, 0.5, http1(&app.node.edge, &app.host, "/"), "wasmtime serve", direct),
        case(
            "hello, through another node",
            6,
            0.8,
            http1(&other.edge, &app.host, "/"),
            "nginx + wasmtime serve",
            proxied,
        ),
    ])
}

pub(super) async fn sites(demo: &Demo, servers: &mut Servers) -> anyhow::Result<Vec<Case>> {
    std::fs::create_dir_all(demo.home().join("public"))?;
    std::fs::write(demo.home().join("public/index.html"), PAGE)?;
    servers.write("index.html", PAGE)?;
    let app = demo.deploy("site", "site.path = 'public'")?;
    let (plain, secure) = (http1(&app.node.edge, &app.host, "/"), https(&app.node.edge_tls, &app.host).await?);
    Ok(vec![
        case("4 KiB file", PAGE.len(), 1.5, plain, "nginx", nginx(servers, "", "root .;").await?),
        case("4 KiB file over HTTPS", PAGE.len(), 1.0, secure, "Caddy", caddy(servers).await?),
    ])
}

fn case(name: &str, body_bytes: usize, target: f64, ours: Load, peer: &'static str, theirs: Option<Load>) -> Case {
    Case {
        name: format!("{name}, {CLIENTS} clients"),
        clients: CLIENTS,
        body_bytes,
        target: Some(target),
        ours,
        peer,
        theirs,
    }
}

/// One process, without an access log.
async fn nginx(servers: &mut Servers, upstream: &str, location: &str) -> anyhow::Result<Option<Load>> {
    if !servers.has("nginx") {
        return Ok(None);
    }
    let address = free_address()?;
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path {it};")).concat();
    let server = format!("server {{ listen {address}; keepalive_requests 1000000; location / {{ {location} }} }}");
    let http = format!("http {{ access_log off; {temporary} {upstream} {server} }}");
    servers.write("nginx.conf", format!("daemon off; master_process off; pid nginx.pid; events {{}} {http}"))?;
    servers.start("nginx -p . -e stderr -c nginx.conf", &address).await?;
    Ok(Some(http1(&address, "localhost", "/index.html")))
}

async fn caddy(servers: &mut Servers) -> anyhow::Result<Option<Load>> {
    if !servers.has("caddy") {
        return Ok(None);
    }
    let address = free_address()?;
    let site = address.replace("127.0.0.1", "localhost");
    let global = "{\nadmin off\nskip_install_trust\nauto_https disable_redirects\n}";
    servers.write("Caddyfile", format!("{global}\n{site} {{\nbind 127.0.0.1\ntls internal\nfile_server\n}}\n"))?;
    servers.start("caddy run", &address).await?;
    https(&address, &site).await.map(Some)
}

/// Waits for the certificate.
async fn https(address: &str, host: &str) -> anyhow::Result<Load> {
    let load = H2load::new(address, &format!("https://{host}/"));
    retry(async || {
        ensure!(load.run(1, 1)?.count(200) > 0, "{host} does not serve HTTPS");
        Ok(Load::Http(load.clone()))
    })
    .await
}
