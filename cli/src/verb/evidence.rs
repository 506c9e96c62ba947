//! `bocage evidence APP`: exports, and verifies offline, the signed history of who held an app's data.

use std::{collections::BTreeSet, fs::File, io::Read as _, path::PathBuf};

use bocage_api::{
    durable,
    evidence::{EVIDENCE_BYTES_MAX, FullReport, Proof, fault_clause},
};
use bocage_client::{
    authority::Owned,
    control, deleted, deployment,
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes,
};
use bocage_protocol::{
    cell::{history::Location, state::RULES_OF_INTEGRITY},
    id::TenantId,
};
use clap::{Args, Subcommand};

use crate::say::{self, Results as _};

const SINGLE_OPERATOR: &str = "one operator could have produced these signatures alone";

#[derive(Debug, Args)]
#[command(
    subcommand_negates_reqs = true,
    after_help = "Examples:
  bocage evidence shop --out shop-2027.json
  bocage evidence verify shop-2027.json"
)]
pub(crate) struct Evidence {
    #[command(subcommand)]
    offline: Option<Offline>,
    /// App name or cell ID, also of a deleted app
    #[arg(required = true)]
    app: Option<String>,
    /// The file to create [default: APP-evidence-TIME.json]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// First confirm the voters that `bocage status -v` lists, as a deploy does
    #[arg(long)]
    confirm: bool,
}

#[derive(Debug, Subcommand)]
enum Offline {
    /// Check an evidence file, without a node or a key
    Verify(Verify),
}

#[derive(Debug, Args)]
struct Verify {
    /// A file from `bocage evidence APP`
    file: PathBuf,
    /// Require this tenant, by the ID that its `bocage whoami` shows
    #[arg(long, value_name = "ID")]
    tenant: Option<TenantId>,
    /// Also accept evidence that rests on one operator, as that of an app with one voter does
    #[arg(long)]
    allow_single_operator: bool,
}

impl Evidence {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        if let Some(Offline::Verify(verify)) = self.offline {
            return verify.run(at);
        }
        let name = self.app.unwrap_or_default();
        let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%3fZ");
        let path = self.out.unwrap_or_else(|| format!("{name}-evidence-{now}.json").into());
        // An earlier export may cover a period that the app no longer has.
        if path.symlink_metadata().is_ok() {
            return Err(Failure::new(Exit::Conflict, "exists", format!("{} already exists", path.display()))
                .next("choose another file with --out"));
        }
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let app = Owned { cell: deleted::cell_of(&control, tenant.id(), &name).await?, tenant, control };
        if self.confirm {
            deployment::claim(&app.control, &app.tenant, app.cell, &app.control.app_status(app.cell).await?).await;
        }
        let (proof, report) = fetch(&app, &name).await?;
        let file = report.to_file(&proof);
        durable::write(&path, &file)
            .map_err(|error| Failure::io(format!("cannot write {}", path.display()), &error))?;
        say::to_stdout(&if at.say.is_json() { file } else { shown(&report) });
        at.say.step(format!(
            "Wrote {}. Anyone can check it with: bocage evidence verify FILE --tenant {}",
            path.display(),
            app.tenant.id()
        ));
        Ok(())
    }
}

/// The text that `bocage evidence` writes.
pub(super) async fn file(app: &Owned, name: &str) -> Result<String, Failure> {
    fetch(app, name).await.map(|(proof, report)| report.to_file(&proof))
}

async fn fetch(app: &Owned, name: &str) -> Result<(Proof, FullReport), Failure> {
    let bytes =
        app.control.octets(&format!("/v1/cells/{}/evidence", app.cell)).await.map_err(|failure| {
            match failure.exit {
                Exit::Conflict => failure
                    .next(format!("check them in `bocage status {name}`, then run: bocage evidence {name} --confirm")),
                _ => old_nodes::explain_old_node(failure),
            }
        })?;
    let proof: Proof = control::decode(&bytes)?;
    let wrong = |why: String| {
        invalid(format!("the node returned invalid evidence: {why}")).next("try another node with --node")
    };
    let report = proof.verify().map_err(wrong)?;
    if (report.tenant, report.cell) != (app.tenant.id(), app.cell) {
        return Err(wrong("it is for another app".into()));
    }
    let mut confirmations = None;
    let status = app.control.app_status(app.cell).await?;
    if status.removed_ms.is_some() {
        let bytes = app.control.octets(&format!("/v1/cells/{}/deletion/confirmations", app.cell)).await;
        confirmations = Some(control::decode(&bytes.map_err(old_nodes::explain_old_node)?)?);
    }
    let mut faults = Vec::new();
    if old_nodes::has_rules(&status, RULES_OF_INTEGRITY) {
        let bytes = app.control.octets(&format!("/v1/cells/{}/evidence/faults", app.cell)).await;
        faults = control::decode(&bytes.map_err(old_nodes::explain_old_node)?)?;
    }
    Ok((proof, FullReport::new(report, confirmations).and_then(|it| it.with_faults(faults)).map_err(wrong)?))
}

impl Verify {
    fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (name, mut bytes) = (self.file.display(), Vec::new());
        File::open(&self.file)
            .and_then(|file| file.take(EVIDENCE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| Failure::io(format!("cannot read {name}"), &error))?;
        let report = if bytes.len() as u64 > EVIDENCE_BYTES_MAX {
            Err("it is too large".into())
        } else {
            FullReport::from_file(&bytes)
        };
        let full = report.map_err(|why| {
            invalid(format!("{name} is not valid: {why}")).next("ask for the file that `bocage evidence APP` wrote")
        })?;
        let report = &full.report;
        if self.tenant.is_some_and(|tenant| tenant != report.tenant) {
            return Err(invalid(format!("{name} is about an app of another tenant, {}", report.tenant))
                .next("check the ID, and where the file came from"));
        }
        if report.single_operator && !self.allow_single_operator {
            return Err(Failure::new(Exit::Failed, "unconfirmed", format!("{name}: {SINGLE_OPERATOR}"))
                .next("if the app is known to have had only one, pass --allow-single-operator"));
        }
        at.say.result(&full, |report| format!("The signatures are valid.\n{}", shown(report)));
        if self.tenant.is_none() {
            say::warning("anyone can create a tenant, so compare its ID with the one you expect, or pass --tenant ID");
        }
        Ok(())
    }
}

fn invalid(what: String) -> Failure {
    Failure::new(Exit::Failed, "invalid", what)
}

fn shown(FullReport { report, erasures, faults, .. }: &FullReport) -> String {
    let time = |rfc3339: &str| format!("{rfc3339:.19}").replace('T', " ");
    let origin = match &report.origin[..] {
        "created" => "when the app was created",
        "upgraded" => "when its voters began to keep this history",
        "recovered" => "when the app was recovered from one copy",
        _ => "before which entries were dropped",
    };
    let erased = |node| erasures.iter().flatten().find(|it| it.node_id == node)?.erased.as_deref();
    let has_deleted_shards = |site: &str| erasures.is_some() && site.ends_with(Location::OF_SHARDS);
    let is_cache = |site: &str| site.ends_with(Location::OF_CACHE);
    let signs_nothing = |site: &str| has_deleted_shards(site) || erasures.is_some() && is_cache(site);
    let rows = report.holders.iter().map(|it| {
        let (open, erased) =
            if signs_nothing(&it.site) { ("not reported", None) } else { ("still held", erased(it.node_id)) };
        let role = if is_cache(&it.site) { "cache" } else { &it.role };
        [
            role.to_owned() + if it.intermittent { " (at times)" } else { "" },
            it.operator.clone(),
            it.jurisdiction.clone(),
            it.site.clone(),
            it.node_id.short(),
            time(&it.from),
            it.until.as_deref().or(erased).map_or_else(|| open.into(), time),
        ]
    });
    let jurisdictions: BTreeSet<_> = report.holders.iter().map(|it| &it.jurisdiction[..]).collect();
    let mut lines = vec![
        format!("App {} (cell {}) of tenant {}", report.app, report.cell.short(), report.tenant),
        format!("Complete from {}, {origin}, to {} (UTC).", time(&report.complete_since), time(&report.as_of)),
        format!("Held in {}.\n", Vec::from_iter(jurisdictions).join(", ")),
        say::table(["ROLE", "OPERATOR", "JURISDICTION", "SITE", "NODE", "FROM", "UNTIL"], rows),
        format!("Signed by {} of {}:", report.signers.len(), say::counted(report.voters, "voter")),
    ];
    lines.extend(report.signers.iter().map(|it| format!("  {} ({})", it.operator_id, it.operator)));
    lines.extend(faults.first().map(|_| "\nProven faults, which need not have been deliberate:".into()));
    lines.extend(faults.iter().map(|it| {
        format!("  {} (node {}) {}", it.operator, it.node_id.short(), say::red(&fault_clause(it.log, it.fault)))
    }));
    if let Some(erasures) = erasures {
        lines.push("\nThe app is deleted. Of its last members:".into());
        lines.extend(erasures.iter().map(|it| {
            let state = match &it.erased {
                Some(at) => format!("confirmed its erasure at {}", time(at)),
                None => say::red("has not confirmed an erasure"),
            };
            format!("  {} (node {}) {state}", it.operator, it.node_id.short())
        }));
    }
    if report.holders.iter().any(|it| has_deleted_shards(&it.site)) {
        lines.push("Holders of shards sign no confirmation. Only the members had the keys to them.".into());
    }
    if report.holders.iter().any(|it| is_cache(&it.site)) {
        lines.push("A cache holds public pages and decrypts its visitors' traffic. It has no data or secrets.".into());
    }
    lines.extend(report.single_operator.then(|| say::red(&format!("Note that {SINGLE_OPERATOR}."))));
    say::lines(&lines)
}
