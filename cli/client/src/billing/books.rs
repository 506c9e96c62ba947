//! Fetches a tenant's or an operator's statements and estimates.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use bocage_api::{
    billing::{Page, Query},
    roll::Roll,
};
use bocage_billing::{Archive, Entry, Error, Ledger};
use bocage_protocol::{
    cell::billing::{Month, Statement, StatementId},
    codec,
    id::{CellId, MeshId, OperatorId, TenantId},
    metering::Estimate,
};

use crate::{
    control::{self, Control, Repeat},
    demos,
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
    old_nodes::explain_old_node,
    say,
    target::Target,
    whose::{Whose, is_id},
};

/// The wait for requested statements, which outlasts an election.
const SIGNING_MAX: Duration = Duration::from_secs(20);
/// The wait for a deleted app's final statement. A later `bill` fetches it otherwise.
const FINAL_MAX: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(200);

pub struct Books {
    pub control: Control,
    query: Query,
    /// `None` for a tenant.
    operator: Option<OperatorId>,
    /// A tenant's own copies. An operator's are on its node.
    pub archive: Option<Archive>,
    /// The statements that were not in `archive`.
    pub fetched: Ledger,
    pub estimates: BTreeMap<CellId, Estimate>,
    pub problems: BTreeMap<CellId, String>,
}

impl Books {
    pub async fn of_tenant(control: Control, tenant: TenantId, app: Option<String>) -> Result<Self, Failure> {
        let mesh: MeshId = parse_id(&control.status().await?.mesh)?;
        let archive = Archive(folders::statements()?.join(mesh.to_string()));
        crate::billing::warn_of_left_out(archive.weed(None, Some(tenant))?);
        let query = Query { tenant: Some(tenant), app, known: archive.known(None, Some(tenant))?, ..Query::default() };
        Self::open(control, query, Some(archive)).await
    }

    pub async fn of_operator(control: Control, month: Option<Month>) -> Result<Self, Failure> {
        Self::open(control, Query { month, ..Query::default() }, None).await
    }

    async fn open(control: Control, query: Query, archive: Option<Archive>) -> Result<Self, Failure> {
        let operator = if archive.is_none() { Some(parse_id(&control.status().await?.operator_id)?) } else { None };
        let mut books = Self {
            operator,
            control,
            query,
            archive,
            fetched: Ledger::default(),
            estimates: BTreeMap::new(),
            problems: BTreeMap::new(),
        };
        books.refresh().await.map(|()| books)
    }

    async fn refresh(&mut self) -> Result<(), Failure> {
        let path = if self.archive.is_some() { "/v1/bill" } else { "/v1/earnings" };
        loop {
            let answer = self.control.post(path, codec::encode(&self.query).0, Repeat::Safely).await;
            let page: Page = control::decode(&answer.map_err(explain_old_node)?)?;
            self.query.sign.clear();
            let entries = page.statements.into_iter().map(Entry::verify).collect::<Result<Vec<_>, _>>()?;
            let has_new = self.keep(entries)?;
            self.problems.extend(page.problems);
            self.estimates = page.estimates;
            self.estimates.retain(|_, it| !self.query.known.contains(it.statement.id));
            if !page.has_more || !has_new {
                crate::billing::shed_excess(&mut self.fetched);
                return Ok(());
            }
        }
    }

    /// Returns whether any was new. A node of release 0.2.0 also sends statements that are not billable.
    fn keep(&mut self, entries: Vec<Entry>) -> Result<bool, Error> {
        let has_new = entries.iter().any(|it| !self.query.known.contains(it.statement.id));
        let mut left_out = 0;
        for entry in entries {
            self.query.known.insert(entry.statement.id);
            if !entry.is_billable(self.operator) {
                left_out += 1;
                continue;
            }
            match self.archive.as_ref().map(|archive| archive.store(&entry)) {
                Some(Err(Error::Replayed(..))) => left_out += 1,
                Some(Err(error)) => return Err(error),
                _ if self.fetched.merge(entry.clone()).is_ok() => {}
                _ => self.fetched = Ledger::reconcile(self.fetched.entries().cloned().chain([entry]).collect()),
            }
        }
        crate::billing::warn_of_left_out(left_out);
        Ok(has_new)
    }

    /// Has these apps sign for their use until now.
    pub async fn sign(&mut self, is_wanted: impl Fn(&Statement) -> bool) -> Result<(), Failure> {
        let open = self.estimates.values().map(|it| &it.statement).filter(|it| is_wanted(it));
        let mut awaited: BTreeMap<StatementId, String> = open.clone().map(|it| (it.id, it.app.clone())).collect();
        // A statement may have begun in the previous month.
        self.query.month.take_if(|month| open.clone().any(|it| it.month() != *month));
        let began = Instant::now();
        for attempt in 0_u32.. {
            awaited.retain(|id, _| !self.query.known.contains(*id) && !self.problems.contains_key(&id.series.cell));
            if awaited.is_empty() || began.elapsed() > SIGNING_MAX {
                break;
            }
            // A cell without a leader drops the request.
            if attempt.is_multiple_of(25) {
                self.query.sign = awaited.keys().map(|id| id.series.cell).collect();
            } else {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            self.refresh().await?;
        }
        let late = |(id, app): (StatementId, String)| {
            (id.series.cell, format!("a quorum of {app}'s voters has not signed yet"))
        };
        self.problems.extend(awaited.into_iter().map(late));
        Ok(())
    }

    /// Signed and estimated.
    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.fetched.statements().chain(self.estimates.values().map(|it| &it.statement))
    }

    /// By ID, alias or the start of an ID in `among`. Without text, the only one in `among`.
    pub async fn tenant(&self, typed: Option<&str>, mut among: BTreeSet<TenantId>) -> Result<TenantId, Failure> {
        if let Some(typed) = typed.map(|it| it.trim().to_lowercase()) {
            among.retain(|tenant| is_id(&tenant.to_string(), &typed));
            let roll: Roll = self.control.get("/v1/roll").await?;
            let aliased =
                roll.aliases.iter().filter(|it| it.name == typed && it.since_ms.is_some()).map(|it| &it.tenant_id);
            among.extend(aliased.chain([&typed]).filter_map(|id| id.parse::<TenantId>().ok()));
        }
        if among.len() > 1 {
            let ids: Vec<_> = among.iter().map(TenantId::to_string).collect();
            return Err(Failure::new(Exit::Usage, "ambiguous", "more than one tenant could be meant")
                .next(format!("name one of: {}", ids.join(", "))));
        }
        among.pop_first().ok_or_else(|| {
            let which = typed.map(|typed| format!(" matching {typed:?}")).unwrap_or_default();
            Failure::new(Exit::NotFound, "not-found", format!("no tenant{which} pays this node's operator"))
                .next("see who bills each tenant with `bocage earnings`, or choose another node with --dir")
        })
    }

    pub fn warn(&self) {
        self.problems.values().for_each(|problem| say::warning(say::printable(problem)));
    }
}

/// The operator's node. Where that defaults to a demo, it is the first of its nodes with something to show.
pub async fn earning_node(whose: &Whose, at: &Invocation) -> Result<Control, Failure> {
    let usual = whose.control(at)?;
    let is_demo = at.node.is_none() && whose.operator_key.is_none() && matches!(usual.target, Target::Tcp(_));
    let demo = is_demo.then(demos::newest_running).flatten();
    for node in demo.iter().flat_map(|demo| &demo.nodes) {
        let control = at.control_at(Target::socket(&node.dir), None);
        if Books::of_operator(control.clone(), None).await.is_ok_and(|books| books.statements().next().is_some()) {
            at.say.step(format!("Using the demo's node {}. Choose another with --dir.", node.dir.display()));
            return Ok(control);
        }
    }
    Ok(usual)
}

pub fn parse_id<T: std::str::FromStr<Err: std::fmt::Display>>(text: &str) -> Result<T, Failure> {
    text.parse().map_err(|error: T::Err| Failure::new(Exit::Failed, "other-version", error.to_string()))
}

/// Stores a deleted app's final statement while its nodes can still be found.
pub async fn keep_final(control: &Control, tenant: TenantId, app: &str) {
    let fetch = async {
        let mut books = Books::of_tenant(control.clone(), tenant, Some(app.into())).await?;
        // The estimate ends just before the statement is stored, and an app on old nodes has neither.
        let mut misses = 0;
        while misses < 5 && !books.fetched.statements().any(|it| it.is_final && it.app == app) {
            misses += u32::from(books.estimates.is_empty());
            tokio::time::sleep(LOOK_EVERY).await;
            books.refresh().await?;
        }
        Ok::<_, Failure>(())
    };
    if let Ok(Err(failure)) = tokio::time::timeout(FINAL_MAX, fetch).await {
        control.say.detail(format!("cannot fetch the final statement: {}", failure.what));
    }
}
