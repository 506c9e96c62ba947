//! `bocage mesh status`: who holds how much of the mesh's work.

use std::fmt::Write as _;

use bocage_api::shares::{Distribution, MeshStatus, Share};
use bocage_client::{
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    old_nodes::require_sovereignty,
    whose::{Whose, is_id},
};
use bocage_protocol::id::OperatorId;
use clap::Args;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Show the full IDs of the mesh and its operators, for manifests and claims
    #[arg(long)]
    ids: bool,
    #[command(flatten)]
    whose: Whose,
}

impl Status {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let control = self.whose.control(at)?;
        let mesh = fetch(&control).await?;
        let text = if self.ids {
            let rows = mesh.operators.shares.iter().map(|it| [it.name.clone(), it.id.clone()]);
            format!("Mesh {}\n\n{}", control.status().await?.mesh, say::table(["OPERATOR", "ID"], rows))
        } else {
            shown(&mesh)
        };
        at.say.result(&mesh, |_| say::printable(&text));
        Ok(())
    }
}

pub(crate) async fn fetch(control: &Control) -> Result<MeshStatus, Failure> {
    require_sovereignty(control, "this command").await?;
    control.get("/v1/mesh").await
}

/// Resolves a name, an id or an id's prefix. An id wins, because an operator can choose any name.
pub(crate) fn find_operator(mesh: &MeshStatus, typed: &str) -> Result<OperatorId, Failure> {
    let typed = typed.trim().to_lowercase();
    if let Ok(id) = typed.parse()
        && mesh.operators.shares.iter().any(|it| it.id == typed)
    {
        return Ok(id);
    }
    let named = mesh.operators.shares.iter().filter(|it| it.name.to_lowercase() == typed || is_id(&it.id, &typed));
    let failure = match named.filter_map(|it| it.id.parse().ok()).collect::<Vec<OperatorId>>()[..] {
        [id] => return Ok(id),
        [] => Failure::new(Exit::NotFound, "not-found", format!("operator {typed:?} is not a member of the mesh")),
        _ => Failure::new(Exit::Usage, "operator", format!("more than one operator matches {typed:?}")),
    };
    Err(failure.next("list the operators and their IDs: bocage mesh status --ids"))
}

fn shown(mesh: &MeshStatus) -> String {
    let mut text = format!(
        "{}: {}, {} reporting\n",
        mesh.name.as_ref().map_or_else(|| "Mesh".into(), |name| format!("Mesh {name}")),
        say::counted(mesh.operators.shares.len(), "operator"),
        say::counted(mesh.nodes.iter().filter(|node| !node.down).count(), "node"),
    );
    if mesh.totals.votes == 0 {
        return text + "No placements have been reported yet.\n";
    }
    let owner = |it: &Share| match it.members.join(", ") {
        members if members == it.name => members,
        members => format!("{} ({members})", it.name),
    };
    let tables = [
        table("OPERATOR", &mesh.operators, |it| it.name.clone()),
        table("OWNER", &mesh.owners, owner),
        table("COUNTRY", &mesh.countries, |it| it.name.clone()),
        cap(mesh),
    ];
    for table in tables {
        let _ = write!(text, "\n{table}");
    }
    text
}

fn table(heading: &str, all: &Distribution, name: impl Fn(&Share) -> String) -> String {
    let row =
        |name: String, [votes, leaders, instances, storage]: [String; 4]| [name, votes, leaders, instances, storage];
    let shares = all.shares.iter().map(|share| {
        let [votes, leaders, instances, _] = share.placed.values().map(|count| count.to_string());
        let amounts = [votes, leaders, instances, say::in_bytes(share.placed.stored_mib.saturating_mul(1 << 20))];
        let percent = share.percent.values();
        row(name(share), std::array::from_fn(|column| format!("{:.0}% ({})", percent[column], amounts[column])))
    });
    let indices = [
        row("Herfindahl index".into(), all.herfindahl.values().map(|index| format!("{index:.2}"))),
        row("Nakamoto coefficient".into(), all.nakamoto.values().map(|count| count.to_string())),
    ];
    say::table([heading, "VOTES", "LEADERS", "INSTANCES", "STORAGE"], shares.chain(indices))
}

fn cap(mesh: &MeshStatus) -> String {
    let Some(cap) = mesh.cap_permille.filter(|cap| *cap < 1_000) else { return "No dominance cap is set.\n".into() };
    let cap = format!("The {}% cap applies to work that four owners in one country could take", f64::from(cap) / 10.0);
    if mesh.capped.is_empty() {
        return format!("{cap}. There is none.\n");
    }
    let rows = mesh.capped.iter().map(|it| {
        let [votes, leaders, instances, _] = it.percent.values().map(|percent| format!("{percent:.0}%"));
        [it.jurisdiction.clone(), it.owner.clone(), votes, leaders, instances, it.over_cap.join(", ")]
    });
    format!("{cap}:\n{}", say::table(["COUNTRY", "OWNER", "VOTES", "LEADERS", "INSTANCES", "MOVING AWAY"], rows))
}
