//! The command tree: every verb, and the flags that all share.
use std::path::PathBuf;

use bocage_client::{invocation::Invocation, target::Named};
use clap::{ArgAction, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, parser::ValueSource};

use crate::{
    say::{Color, Format, Say},
    usage, verb,
};

const EXAMPLES: &str = "\
Examples:
  bocage catalog                           list ready-made apps
  bocage init shop                         create a project from a template
  bocage deploy examples/guestbook         deploy an app from its manifest
  bocage status guestbook                  show where it runs
  bocage logs guestbook -f                 follow its logs

With the full build:
  bocage demo                              run five nodes and a sample app locally
  bocage node join INVITE                  join a mesh as an operator
  bocage node run                          run your node

Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 conflict, 5 unauthorised,
6 outcome unknown, 7 partial success, 130 interrupted.";

/// A federated hosting mesh: independent operators run nodes, and apps survive the loss of any one operator.
#[derive(Debug, Parser)]
#[command(name = "bocage", version, after_help = EXAMPLES, arg_required_else_help = true, propagate_version = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) globals: Globals,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

impl Cli {
    /// What was typed; ends the process where it cannot be read.
    pub(crate) fn typed() -> Self {
        let typed = Self::command().try_get_matches().unwrap_or_else(|error| usage::exit(&error));
        let mut cli = Self::from_arg_matches(&typed).unwrap_or_else(|error| usage::exit(&error));
        cli.globals.node_is_typed = typed.value_source("node") == Some(ValueSource::CommandLine);
        cli
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Globals {
    /// Node to connect to: host:port, HTTPS URL, control.sock or node directory [default: your login, demo or node]
    #[arg(long, global = true, env = "BOCAGE_NODE", value_name = "CONTROL")]
    pub(crate) node: Option<Named>,
    /// The node was named by the flag, not by the environment.
    #[arg(skip)]
    pub(crate) node_is_typed: bool,
    /// Tenant key file [default: `$XDG_CONFIG_HOME/bocage/tenant.key`]
    // A verb may have a key of its own, such as `kv get APP KEY`: clap tells arguments apart by their ids.
    #[arg(id = "key_file", long = "key", value_name = "FILE", global = true, env = "BOCAGE_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// Output format
    #[arg(long, short, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) output: Format,
    /// When to use colour
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN")]
    pub(crate) color: Color,
    /// Print only results and errors
    #[arg(long, short, global = true)]
    pub(crate) quiet: bool,
    /// Print more detail (repeatable)
    #[arg(long, short, global = true, action = ArgAction::Count)]
    pub(crate) verbose: u8,
}

impl Globals {
    pub(crate) fn invocation(self) -> Invocation {
        let say = Say { format: self.output, quiet: self.quiet, verbose: self.verbose };
        let (node, simulated) = match self.node {
            None => (None, None),
            Some(Named::Control(target)) => (Some(target), None),
            Some(Named::Simulated(number)) => (None, Some(number)),
        };
        Invocation { key: self.key, node, node_is_typed: self.node_is_typed, simulated, say }
    }
}

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Verb {
    /// Run a local five-node mesh with a sample app
    #[cfg(feature = "node")]
    Demo(verb::demo::Demo),
    /// Create or load your tenant key, and log in to a mesh with an operator's invite
    Login(verb::login::Login),
    /// Show your tenant identity and the node in use
    Whoami(verb::whoami::Whoami),
    /// List ready-made apps, such as blogs, forges and databases
    #[command(alias = "catalogue", after_help = verb::catalog::EXAMPLES)]
    Catalog,
    /// Create a project from a template or the catalogue, or a Dockerfile for existing code
    Init(verb::init::Init),
    /// Deploy an app, or a new release of it
    Deploy(verb::deploy::Deploy),
    /// Preview an app's placement and cost without deploying it
    Plan(verb::plan::Plan),
    /// Predict what losing a site, a country or an operator would do to your apps
    Whatif(verb::whatif::Whatif),
    /// Open an app in a browser
    Open(verb::open::Open),
    /// List your apps
    #[command(visible_alias = "ls")]
    Apps(verb::apps::Apps),
    /// Show an app's health, replicas and instances, with the reason for each placement
    Status(verb::status::Status),
    /// Show what happened to an app: deploys, crashes, outages and repairs
    Events(verb::events::Events),
    /// Export or verify a signed history of who held an app's data, and where
    Evidence(verb::evidence::Evidence),
    /// Show an app's logs
    Logs(verb::logs::Logs),
    /// Show an app's requests, errors and latency
    Metrics(verb::metrics::Metrics),
    /// Manage your apps and your node in a browser
    Dashboard(verb::dashboard::Dashboard),
    /// Run a command in an app's container
    Exec(verb::exec::Exec),
    /// Open a private TCP tunnel to an app's container
    Proxy(verb::proxy::Proxy),
    /// List, extend, snapshot, restore, export and import an app's volumes
    #[command(subcommand)]
    Volumes(verb::volumes::Volumes),
    /// Create and manage S3 buckets and their keys
    #[command(subcommand, alias = "buckets")]
    Bucket(verb::bucket::Bucket),
    /// Change an app's instance count
    Scale(verb::scale::Scale),
    /// Show or change an app's countries, price limit and variables
    Configure(verb::configure::Configure),
    /// Restart an app's instances
    Restart(verb::restart::Restart),
    /// Purge an app's edge cache
    #[command(subcommand)]
    Cache(verb::cache::CacheVerb),
    /// List an app's retained releases
    Releases(verb::releases::Releases),
    /// Roll back to an earlier release
    Rollback(verb::rollback::Rollback),
    /// Read and write an app's key-value stores
    #[command(subcommand)]
    Kv(verb::kv::Kv),
    /// Set, import, list and delete an app's secrets
    #[command(subcommand)]
    Secrets(verb::secrets::Secrets),
    /// Manage an app's custom domains and their certificates
    #[command(subcommand)]
    Domains(verb::domains::Domains),
    /// Manage an app's tokens, for CI and team members
    #[command(subcommand)]
    Tokens(verb::tokens::Tokens),
    /// Show what your apps cost, and export or verify signed statements
    Bill(verb::billing::bill::Bill),
    /// Show or set an app's monthly budget
    Budget(verb::billing::budget::Budget),
    /// Show who bills an app and who may hold its data, or change your billing hoster
    #[command(subcommand)]
    Contract(verb::contract::Contract),
    /// Delete an app, keeping its data for 7 days
    Rm(verb::rm::Rm),
    /// Bring back a deleted app, bucket or volume
    Undelete(verb::undelete::Undelete),
    /// Back an app or bucket up to an S3 service, and restore it
    #[command(subcommand)]
    Backups(verb::backups::Backups),
    /// Export an app or bucket to a signed file, or everything that you have
    Export(verb::export::Export),
    /// Restore an app from an export file
    Import(verb::import::Import),
    /// Recover an app that has permanently lost quorum
    Recover(verb::recover::Recover),
    /// Rotate, recover, revoke and back up keys
    #[command(subcommand)]
    Keys(verb::keys::Keys),
    /// Create, run and inspect a node
    #[command(subcommand)]
    #[cfg(feature = "node")]
    Node(verb::node::Node),
    /// Run containers and store volumes for a node
    #[cfg(feature = "node")]
    Runner(verb::runner::Runner),
    /// Create a mesh, invite operators and show their shares
    #[command(subcommand)]
    #[cfg_attr(not(feature = "node"), command(about = "Show the operators' shares of the mesh"))]
    Mesh(verb::mesh::Mesh),
    /// Invite, suspend, hold, terminate and block tenants, and set their quotas
    #[command(subcommand)]
    #[cfg(feature = "node")]
    Tenant(verb::tenant::Tenant),
    /// Find the tenant and the hosters that answer for a hostname
    Whois(verb::whois::Whois),
    /// Manage your customers, their sign-ups and mail, and the provisioning API
    #[command(subcommand)]
    #[cfg(feature = "node")]
    Customers(verb::customers::Customers),
    /// List, admit and exclude operators
    #[command(subcommand)]
    Operator(verb::operator::Operator),
    /// Show and amend the mesh's charter
    #[command(subcommand)]
    Charter(verb::charter::Charter),
    /// Create an attestor key, and appoint or dismiss the charter's attestors
    #[command(subcommand)]
    Attestor(verb::attestor::Attestor),
    /// List, issue and revoke claims about operators' owners and certifications
    #[command(subcommand)]
    Claims(verb::claims::Claims),
    /// Manage tenant aliases (short names in app hostnames)
    #[command(subcommand)]
    Alias(verb::alias::Alias),
    /// Show and change the resources and prices that a node offers
    #[command(subcommand)]
    #[cfg(feature = "node")]
    Offer(verb::offer::Offer),
    /// Show what you have earned as an operator
    #[cfg(feature = "node")]
    Earnings(verb::billing::earnings::Earnings),
    /// Issue an EN 16931 invoice to a tenant or a hoster, as UBL and a printable page
    #[cfg(feature = "node")]
    Invoice(verb::billing::invoice::Invoice),
    /// List open invoices, record payments and issue credit notes
    #[cfg(feature = "node")]
    Invoices(verb::billing::invoices::Invoices),
    /// Net what operators owe each other for a month
    #[cfg(feature = "node")]
    Settle(verb::billing::settle::Settle),
    /// Diagnose a node's connectivity and health
    #[cfg(feature = "node")]
    Doctor(verb::doctor::Doctor),
    /// Run the deterministic mesh simulator
    #[command(subcommand)]
    #[cfg(feature = "node")]
    Sim(verb::sim::Sim),
    /// Generate shell completions
    Completion(verb::completion::Completion),
    /// Compile a component (used internally by the daemon)
    #[command(name = verb::compile::COMPILE, hide = true)]
    #[cfg(feature = "node")]
    CompileComponent,
}
