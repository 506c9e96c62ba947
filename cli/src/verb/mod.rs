//! One verb per file.
#[cfg(feature = "node")]
pub(crate) mod demo;
pub(crate) mod login;
pub(crate) mod whoami;
pub(crate) mod catalog;
pub(crate) mod init;
pub(crate) mod deploy;
pub(crate) mod plan;
pub(crate) mod open;
pub(crate) mod apps;
pub(crate) mod status;
pub(crate) mod events;
pub(crate) mod evidence;
pub(crate) mod logs;
pub(crate) mod metrics;
#[cfg(feature = "node")]
pub(crate) mod customers;
pub(crate) mod dashboard;
pub(crate) mod exec;
pub(crate) mod proxy;
pub(crate) mod volumes;
pub(crate) mod bucket;
#[cfg(feature = "node")]
pub(crate) mod runner;
pub(crate) mod scale;
pub(crate) mod configure;
pub(crate) mod restart;
pub(crate) mod cache;
pub(crate) mod releases;
pub(crate) mod rollback;
pub(crate) mod kv;
pub(crate) mod secrets;
pub(crate) mod domains;
pub(crate) mod tokens;
pub(crate) mod billing;
pub(crate) mod rm;
pub(crate) mod undelete;
pub(crate) mod backups;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod recover;
pub(crate) mod keys;
#[cfg(feature = "node")]
pub(crate) mod node;
pub(crate) mod mesh;
#[cfg(feature = "node")]
pub(crate) mod tenant;
pub(crate) mod whois;
pub(crate) mod contract;
pub(crate) mod operator;
pub(crate) mod charter;
pub(crate) mod attestor;
pub(crate) mod claims;
pub(crate) mod whatif;
pub(crate) mod alias;
#[cfg(feature = "node")]
pub(crate) mod offer;
#[cfg(feature = "node")]
pub(crate) mod doctor;
#[cfg(feature = "node")]
pub(crate) mod sim;
pub(crate) mod completion;
#[cfg(feature = "node")]
pub(crate) mod compile;

use std::process::ExitCode;

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    kit_upkeep,
};
use futures::FutureExt as _;

use crate::tree::{Cli, Verb};

/// Does what was asked. Verbs that ask a node share one small loop; a node and the simulator bring their own.
pub(crate) fn run(cli: Cli) -> Result<ExitCode, Failure> {
    let at = cli.globals.invocation();
    if at.simulated.is_some() && !cli.verb.replays() {
        let what = "--node accepts a node number only with `bocage sim replay`";
        return Err(
            Failure::new(Exit::Usage, "node", what).next("pass the address of a running node: --node HOST:PORT")
        );
    }
    if at.say.format == crate::say::Format::Csv && !cli.verb.writes_csv() {
        return Err(
            Failure::new(Exit::Usage, "output", "only bill, earnings and settle write CSV").next("use --output json")
        );
    }
    let sets_backups = matches!(cli.verb, Verb::Backups(backups::Backups::Set(_)));
    let reminds = sets_backups || matches!(cli.verb, Verb::Whoami(_) | Verb::Deploy(_) | Verb::Apps(_));
    let code = dispatch(cli.verb, &at)?;
    if sets_backups {
        _ = wait(kit_upkeep::refresh_after_change(&at).map(Ok))?;
    }
    if reminds {
        kit_upkeep::remind(&at);
    }
    Ok(code)
}

impl Verb {
    const fn replays(&self) -> bool {
        match self {
            #[cfg(feature = "node")]
            Self::Sim(sim::Sim::Replay(_)) => true,
            _ => false,
        }
    }

    const fn writes_csv(&self) -> bool {
        match self {
            #[cfg(feature = "node")]
            Self::Earnings(_) | Self::Settle(_) => true,
            Self::Bill(_) => true,
            _ => false,
        }
    }
}

fn dispatch(verb: Verb, at: &Invocation) -> Result<ExitCode, Failure> {
    match verb {
        #[cfg(feature = "node")]
        Verb::Node(node) => node.run(at),
        Verb::Mesh(mesh) => mesh.run(at),
        #[cfg(feature = "node")]
        Verb::Sim(sim) => sim.run(at),
        Verb::Completion(completion) => Ok(completion.run()),
        #[cfg(feature = "node")]
        Verb::CompileComponent => Ok(compile::run()),
        Verb::Whoami(whoami::Whoami {}) => whoami::Whoami::run(at),
        Verb::Login(login) => wait(login.run(at)),
        #[cfg(feature = "node")]
        Verb::Demo(demo) => wait(demo.run(at)),
        Verb::Catalog => Ok(catalog::run(at)),
        Verb::Init(init) => init.run(at),
        Verb::Deploy(deploy) => wait(deploy.run(at)),
        Verb::Plan(plan) => wait(plan.run(at)),
        Verb::Open(open) => wait(open.run(at)),
        Verb::Apps(apps) => wait(apps.run(at)),
        Verb::Status(status) => wait(status.run(at)),
        Verb::Events(events) => wait(events.run(at)),
        Verb::Evidence(evidence) => wait(evidence.run(at)),
        Verb::Logs(logs) => wait(logs.run(at)),
        Verb::Metrics(metrics) => wait(metrics.run(at)),
        Verb::Dashboard(dashboard) => wait(dashboard.run(at)),
        Verb::Exec(exec) => wait(exec.run(at)),
        Verb::Proxy(proxy) => wait(proxy.run(at)),
        Verb::Volumes(volumes) => wait(volumes.run(at)),
        Verb::Bucket(bucket) => wait(bucket.run(at)),
        #[cfg(feature = "node")]
        Verb::Runner(runner) => runner.run(at),
        Verb::Scale(scale) => wait(scale.run(at)),
        Verb::Configure(configure) => wait(configure.run(at)),
        Verb::Cache(cache) => wait(cache.run(at)),
        Verb::Restart(restart) => wait(restart.run(at)),
        Verb::Releases(releases) => wait(releases.run(at)),
        Verb::Rollback(rollback) => wait(rollback.run(at)),
        Verb::Kv(kv) => wait(kv.run(at)),
        Verb::Secrets(secrets) => wait(secrets.run(at)),
        Verb::Domains(domains) => wait(domains.run(at)),
        Verb::Tokens(tokens) => wait(tokens.run(at)),
        Verb::Whois(whois) => wait(whois.run(at)),
        Verb::Contract(contract) => wait(contract.run(at)),
        #[cfg(feature = "node")]
        Verb::Tenant(tenant) => wait(tenant.run(at)),
        #[cfg(feature = "node")]
        Verb::Customers(customers) => wait(customers.run(at)),
        Verb::Bill(bill) => wait(bill.run(at)),
        Verb::Budget(budget) => wait(budget.run(at)),
        #[cfg(feature = "node")]
        Verb::Earnings(earnings) => wait(earnings.run(at)),
        #[cfg(feature = "node")]
        Verb::Invoice(invoice) => wait(invoice.run(at)),
        #[cfg(feature = "node")]
        Verb::Invoices(invoices) => wait(invoices.run(at)),
        #[cfg(feature = "node")]
        Verb::Settle(settle) => wait(settle.run(at)),
        Verb::Rm(rm) => wait(rm.run(at)),
        Verb::Undelete(undelete) => wait(undelete.run(at)),
        Verb::Backups(backups) => wait(Box::pin(backups.run(at))),
        Verb::Export(export) => wait(export.run(at)),
        Verb::Import(import) => wait(import.run(at)),
        Verb::Recover(recover) => wait(recover.run(at)),
        Verb::Keys(keys) => wait(keys.run(at)),
        #[cfg(feature = "node")]
        Verb::Offer(offer) => wait(offer.run(at)),
        #[cfg(feature = "node")]
        Verb::Doctor(doctor) => wait(doctor.run(at)),
        Verb::Operator(operator) => wait(operator.run(at)),
        Verb::Charter(charter) => wait(charter.run(at)),
        Verb::Attestor(attestor) => wait(attestor.run(at)),
        Verb::Claims(claims) => wait(claims.run(at)),
        Verb::Whatif(whatif) => wait(whatif.run(at)),
        Verb::Alias(alias) => wait(alias.run(at)),
    }
}

/// What a verb comes to. `()` counts as done.
pub(crate) trait Ended {
    fn code(self) -> ExitCode;
}

impl Ended for () {
    fn code(self) -> ExitCode {
        ExitCode::SUCCESS
    }
}

impl Ended for ExitCode {
    fn code(self) -> ExitCode {
        self
    }
}

/// Runs on this thread.
pub(crate) fn wait<T: Ended>(verb: impl Future<Output = Result<T, Failure>>) -> Result<ExitCode, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::io("cannot start the async runtime", &error))?;
    runtime.block_on(verb).map(Ended::code)
}
