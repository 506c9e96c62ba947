//! `bocage claims issue`

use std::path::PathBuf;

use bocage_api::time::wall;
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::{
    claims::{Attestation, Fact},
    id::{MeshId, OperatorId},
    identity::Signed,
    quantity::{self, QuantityError, Region},
    resources::{Jurisdiction, Site},
    time::Timestamp,
};
use clap::{ArgGroup, Args};
use jiff::{Span, ZonedDateTime, civil::DateTime, tz::TimeZone};

use super::publish::Publisher;
use crate::{
    say,
    verb::{
        attestor::{AttestorKey, label},
        mesh::status::{fetch, find_operator},
    },
};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("fact").required(true), after_help = "Examples:
  bocage claims issue alder --certification HDS --site paris --expires 365d
  bocage claims issue alder --owner 'Example Group' --expires 2030-01-31
  bocage claims issue OPERATOR_ID --owner-jurisdiction FR --expires 90d --mesh MESH_ID --out alder.claim")]
pub(crate) struct Issue {
    /// Operator name or ID
    operator: String,
    /// The operator belongs to this owner group
    #[arg(long, value_name = "NAME", group = "fact", value_parser = label)]
    owner: Option<String>,
    /// The operator's ultimate owner is subject to this country's law
    #[arg(long, value_name = "COUNTRY", group = "fact", value_parser = country)]
    owner_jurisdiction: Option<Jurisdiction>,
    /// The operator holds this certification, such as HDS
    #[arg(long, value_name = "NAME", group = "fact", value_parser = label)]
    certification: Option<String>,
    /// Limit the certification to this site
    #[arg(long, value_parser = label, conflicts_with_all = ["owner", "owner_jurisdiction"])]
    site: Option<String>,
    /// A duration such as 90d or 3y, or a date (00:00 UTC) or time, at most five years ahead
    #[arg(long, value_name = "WHEN", value_parser = expiry)]
    expires: Timestamp,
    /// Write the claim to this file instead of publishing it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Sign for this mesh without contacting a node; needs the operator's full ID
    #[arg(long, value_name = "ID", requires = "out")]
    mesh: Option<MeshId>,
    #[command(flatten)]
    key: AttestorKey,
    #[command(flatten)]
    publisher: Publisher,
}

impl Issue {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let key = self.key.load()?;
        let (mesh, operator) = self.subject(at).await?;
        self.owner_jurisdiction.and_then(quantity::country_warning).into_iter().for_each(say::warning);
        let fact = (self.owner.map(Fact::Owner))
            .or(self.owner_jurisdiction.map(Fact::OwnerJurisdiction))
            .or(self.certification.map(Fact::Certification))
            .expect("clap requires one fact");
        let site = self.site.map(Site);
        let claim = Attestation { mesh, operator, site, fact, issued: wall(), expires: self.expires, revoked: false };
        self.publisher.deliver(at, &Signed::seal(&key.keys, &claim), self.out.as_deref()).await
    }

    async fn subject(&self, at: &Invocation) -> Result<(MeshId, OperatorId), Failure> {
        let invalid = |error| {
            Failure::new(Exit::Usage, "claim", format!("{error}")).next("get the IDs from: bocage mesh status --ids")
        };
        if let Some(mesh) = self.mesh {
            return Ok((mesh, self.operator.trim().parse::<OperatorId>().map_err(invalid)?));
        }
        let control = self.publisher.whose.control(at)?;
        let mesh = fetch(&control).await?;
        let operator = find_operator(&mesh, &self.operator)?;
        if let Some(site) = &self.site
            && !mesh.nodes.iter().any(|node| node.site == *site && node.operator_id == operator.to_string())
        {
            say::warning(format!("no node of {} is known at {site:?}; site names must match exactly", self.operator));
        }
        Ok((control.status().await?.mesh.parse::<MeshId>().map_err(invalid)?, operator))
    }
}

fn country(text: &str) -> Result<Jurisdiction, QuantityError> {
    text.parse::<Region>()?.country()
}

fn expiry(text: &str) -> Result<Timestamp, &'static str> {
    let (text, now) = (text.trim(), wall());
    // A calendar span covers years and months, which other durations do not have.
    let instant = (text.parse::<jiff::Timestamp>())
        .or_else(|_| TimeZone::UTC.to_timestamp(text.parse::<DateTime>()?))
        .or_else(|_| ZonedDateTime::now().checked_add(text.parse::<Span>()?).map(|end| end.timestamp()));
    let expires = match (quantity::duration(text), instant) {
        (Ok(duration), _) => now + duration,
        (_, Ok(instant)) => Timestamp(instant.as_millisecond().try_into().unwrap_or(0)),
        _ => return Err("expected a duration such as 90d or 3y, or a date such as 2030-01-31"),
    };
    if expires > now { Ok(expires) } else { Err("the claim would already have expired") }
}
