//! Needs `pebble`, `curl`, `openssl` and `python3`. All traffic stays on loopback.

mod files;
mod handshake;
mod pebble;
mod outages;
mod deactivation;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::process::Output;

use bocage_tls::{Identity, read_hello, refuse};
use hyper::body::Incoming;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio_rustls::TlsAcceptor;

fn strings(names: &[&str]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

/// A minimal edge, which serves plain HTTP if it has no identity.
async fn edge<H>(identity: Option<Identity>, handler: H) -> SocketAddr
where
    H: Fn(Request<Incoming>) -> Response<String> + Clone + Send + Sync + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = hyper::service::service_fn(move |request| std::future::ready(Ok::<_, Infallible>(handler(request))));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (identity, service) = (identity.clone(), service.clone());
            tokio::spawn(async move {
                let http = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
                let Some(identity) = identity else {
                    return http.serve_connection(TokioIo::new(stream), service).await.ok();
                };
                let (name, stream) = read_hello(stream).await.ok()?;
                if name.is_some_and(|name| !identity.covers(&name)) {
                    refuse(stream).await;
                    return None;
                }
                let stream = TlsAcceptor::from(identity.server_config()).accept(stream).await.ok()?;
                http.serve_connection(TokioIo::new(stream), service).await.ok()
            });
        }
    });
    address
}

/// Answers each request with its HTTP version.
async fn site(identity: &Identity) -> SocketAddr {
    edge(Some(identity.clone()), |request| Response::new(format!("{:?}", request.version()))).await
}

/// What curl prints for `host` on a site with `identity`.
async fn curl(identity: &Identity, root: &str, host: &str, options: &[&str]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, root).unwrap();
    let mut curl = Command::new("curl");
    curl.args(["-qsS", "--noproxy", "*", "--connect-to", &format!("::{}", site(identity).await), "--cacert"]);
    printed(curl.arg(file.path()).args(options).arg(format!("https://{host}/"))).await
}

async fn printed(command: &mut Command) -> String {
    let Output { stdout, stderr, .. } = command.output().await.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    String::from_utf8([stdout, stderr].concat()).unwrap()
}
