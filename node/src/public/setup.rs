//! The settings for HTTPS and DNS, checked and with their files read.

use std::{net::IpAddr, path::Path};

use bocage_dns::{Prover, Records, Zone};
use bocage_protocol::id::MeshId;
use bocage_tls::{Acme, LocalCa};
use bocage_workload::Edge;

use super::accounts::AcmeCa;
use crate::settings::{AcmeSettings, DnsSettings, Hosting, PublicSettings, TcpSettings};

/// A tenant's default part of the 50 new certificates a week that Let's Encrypt allows a zone.
const NEW_NAMES_PER_WEEK: usize = 20;

pub(crate) struct Setup {
    pub(crate) public: PublicSettings,
    pub(crate) zone: Zone,
    pub(super) tcp: Option<TcpSettings>,
    /// `None` unless it serves DNS.
    pub(crate) records: Option<Records>,
    pub(super) new_names_per_week: Option<usize>,
    pub(crate) serves_dns: bool,
    pub(crate) invited_only: bool,
    pub(crate) ca: Option<Ca>,
    /// `None` on a node that is not set up for the internet, which makes no DNS queries.
    pub(crate) prover: Option<Prover>,
}

pub(crate) enum Ca {
    /// The first CA, and perhaps its fallback.
    Acme(Vec<AcmeCa>),
    Local(LocalCa),
}

impl Setup {
    /// The error names the setting.
    pub(crate) fn read(folder: &Path, zone: &str, settings: &Hosting) -> Result<Self, String> {
        let Hosting { public, acme, dns, control, tcp, .. } = settings;
        tcp.iter().try_for_each(TcpSettings::check)?;
        let nameservers = dns.nameservers.clone().into_iter().collect();
        let zone = Zone { name: zone.to_owned(), nameservers, caa: dns.caa.clone(), ttl: dns.ttl };
        let records = dns.listen.map(|_| read_records(&zone, dns)).transpose()?;
        let ca = match (acme, &public.local_ca) {
            (Some(_), Some(_)) => return Err("both [acme] and public.local_ca are set\nRemove one of them.".into()),
            (Some(acme), None) => Some(read_cas(folder, acme)?),
            (None, Some(dir)) => Some(read_ca(&folder.join(dir)).map_err(|error| format!("public.local_ca: {error}"))?),
            (None, None) => None,
        };
        let is_loopback = |address: &String| address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let resolves = !dns.resolvers.is_empty() || acme.is_some() || !public.addresses.iter().all(is_loopback);
        let is_limited = matches!(&ca, Some(Ca::Acme(cas)) if cas[0].acme.directory == Acme::LETS_ENCRYPT);
        let budget = acme.as_ref().and_then(|it| it.new_names_per_week);
        Ok(Self {
            new_names_per_week: budget.or(is_limited.then_some(NEW_NAMES_PER_WEEK)),
            records,
            public: public.clone(),
            tcp: tcp.clone(),
            serves_dns: dns.listen.is_some(),
            invited_only: control.invited_only,
            prover: resolves.then(|| Prover::new(&dns.resolvers)),
            zone,
            ca,
        })
    }

    pub(super) fn acme_cas(&self) -> &[AcmeCa] {
        match &self.ca {
            Some(Ca::Acme(cas)) => cas,
            Some(Ca::Local(_)) | None => &[],
        }
    }

    /// The port that visitors use for HTTPS.
    pub(crate) fn https_port(&self) -> Option<u16> {
        self.public.https.map(|address| self.public.https_port.unwrap_or(address.port()))
    }

    pub(crate) fn edge(&self, mesh: MeshId, http_port: u16) -> Edge {
        let mut edge = Edge::default();
        (edge.mesh, edge.http_port, edge.https_port) = (mesh.to_string(), http_port, self.https_port());
        edge
    }

    pub(crate) fn is_in_zone(&self, host: &str) -> bool {
        host.strip_suffix(&self.zone.name).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

fn read_records(zone: &Zone, dns: &DnsSettings) -> Result<Records, String> {
    let mut records = Records::new(zone).map_err(|error| format!("[dns]: {error}"))?;
    for record in &dns.records {
        records.add(&record.name, &record.r#type, &record.value).map_err(|error| format!("dns.records: {error}"))?;
    }
    Ok(records)
}

fn read_cas(folder: &Path, settings: &AcmeSettings) -> Result<Ca, String> {
    let first = read_acme(folder, settings).map_err(|error| format!("[acme]: {error}"))?;
    let Some(fallback) = &settings.fallback else { return Ok(Ca::Acme(vec![first])) };
    if fallback.fallback.is_some() || fallback.new_names_per_week.is_some() {
        return Err("[acme.fallback] cannot have fallback or new_names_per_week\nSet them under [acme].".into());
    }
    let second = read_acme(folder, fallback).map_err(|error| format!("[acme.fallback]: {error}"))?;
    if second.acme.directory == first.acme.directory {
        return Err("[acme.fallback] has the same directory as [acme]\nName another CA, or remove it.".into());
    }
    Ok(Ca::Acme(vec![first, second]))
}

fn read_acme(folder: &Path, settings: &AcmeSettings) -> Result<AcmeCa, String> {
    let AcmeSettings { directory, contact, root, external_key_id, external_key, .. } = settings.clone();
    if external_key_id.is_some() != external_key.is_some() {
        return Err("external_key_id and external_key must be set together".into());
    }
    let acme = Acme {
        directory: if directory.eq_ignore_ascii_case("letsencrypt") { Acme::LETS_ENCRYPT.into() } else { directory },
        root_pem: root.map(|root| read(&folder.join(root))).transpose()?,
        external_account: external_key_id.zip(external_key),
        contact,
    };
    acme.check().map_err(|error| error.to_string())?;
    Ok(AcmeCa::new(folder, acme))
}

fn read_ca(directory: &Path) -> Result<Ca, String> {
    let (certificate, key) = (read(&directory.join("ca.pem"))?, read(&directory.join("ca.key"))?);
    LocalCa::from_pem(&certificate, &key).map(Ca::Local).map_err(|error| error.to_string())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}
