//! The setup flags that make a node a public edge.

use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
};

use bocage_client::failure::Failure;
use bocage_node::transport::parse_addresses;
use clap::Args;
use toml_edit::{Array, table, value};

use super::{edit, make::any_address};

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct PublicEdge {
    /// Serve HTTP and HTTPS on ports 80 and 443 at this public IP address or DNS name (repeatable)
    #[arg(long, value_name = "ADDRESS", value_parser = host)]
    public: Vec<String>,
    /// Order certificates from this CA, and accept its terms: `letsencrypt` or the URL of an ACME directory
    #[arg(long, value_name = "CA", value_parser = directory)]
    acme: Option<String>,
    /// Email address for the account at the CA
    #[arg(long, value_name = "EMAIL", requires = "acme")]
    acme_contact: Option<String>,
    /// Serve DNS for the mesh's zone at this address
    #[arg(long, value_name = "IP:PORT")]
    dns: Option<SocketAddr>,
}

impl PublicEdge {
    pub(super) fn default_edge(&self) -> SocketAddr {
        any_address(if self.public.is_empty() { 8_080 } else { 80 })
    }

    /// Where peers reach the node. A cloud server's public address is often on none of its interfaces.
    pub(super) fn default_announce(&self, port: u16) -> Vec<String> {
        let bracketed = |host: &String| if host.contains(':') { format!("[{host}]") } else { host.clone() };
        self.public
            .iter()
            .filter_map(|host| parse_addresses(&format!("{}:{port}", bracketed(host))))
            .flatten()
            .collect()
    }

    pub(super) fn write(&self, folder: &Path) -> Result<(), Failure> {
        edit::change(folder, |document| {
            let mut set = |section: &str, key: &str, item| document.entry(section).or_insert(table())[key] = item;
            if !self.public.is_empty() {
                set("public", "addresses", value(self.public.iter().collect::<Array>()));
                set("public", "https", value(any_address(443).to_string()));
            }
            if let Some(directory) = &self.acme {
                set("acme", "directory", value(directory));
            }
            if let Some(contact) = &self.acme_contact {
                set("acme", "contact", value(contact));
            }
            if let Some(listen) = self.dns {
                set("dns", "listen", value(listen.to_string()));
            }
        })
    }
}

fn host(text: &str) -> Result<String, &'static str> {
    let text = text.trim().trim_matches(['[', ']']);
    let is_host = text.parse::<IpAddr>().is_ok() || parse_addresses(&format!("{text}:1")).is_some();
    is_host.then(|| text.to_owned()).ok_or("expected an IP address or a DNS name, without a port")
}

fn directory(text: &str) -> Result<String, &'static str> {
    let is_known = text == "letsencrypt" || text.starts_with("https://");
    is_known.then(|| text.to_owned()).ok_or("expected letsencrypt or an https:// URL")
}
