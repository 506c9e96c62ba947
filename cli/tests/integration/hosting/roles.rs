//! What tokens can do, and that a hash is no substitute for content.

use bocage_node::{
    keyfile::{KeyFile, Kind},
    settings::wall,
};
use bocage_protocol::{
    cell::{AuthorityAction, Delegation, Release, TenantAction, TenantCommand},
    codec,
    id::{CellId, OpId, SessionId},
    identity::{Keypair, Signed},
};

use super::volumes::notes;
use crate::common::{
    hedge::Demo,
    nodes::{Process, eventually},
};

#[test]
fn each_role_runs_its_commands_and_no_others() {
    let (mesh, host, _) = &notes(|| Demo::isolated(3));
    let roles = ["viewer", "deployer", "operator"];
    let tokens = roles.map(|role| mesh.sh(&format!("bocage tokens create notes --role {role}")));
    assert!(roles.iter().all(|role| mesh.sh("bocage tokens list notes").contains(role)));
    mesh.sh("echo x | bocage secrets set notes KEY; mkdir larger shorter; sed 's/8 MiB/16 MiB/' bocage.toml >larger/bocage.toml
        printf '\nsnapshots = 1' | cat bocage.toml - >shorter/bocage.toml");
    let snapshot = &mesh.json("volumes snapshot notes")["id"];
    let commands: [&[&str]; 4] = [
        &[
            "status notes",
            "logs notes",
            "logs notes --access",
            "events notes",
            "releases notes",
            "metrics notes",
            "volumes list notes",
        ],
        &["deploy", "rollback notes --to 1", "restart notes"],
        &[
            "exec notes -- sh -c 'test $KEY = x'",
            "kv set notes a b",
            "kv get notes a",
            "scale notes --min 1 --max 1",
            "deploy larger",
            "volumes snapshot notes",
            "volumes export notes data data.tar",
            &format!("volumes restore notes {snapshot} --yes"),
        ],
        &["deploy shorter", "tokens create notes", "secrets unset notes KEY", "rm notes --yes"],
    ];
    for (least, commands) in commands.into_iter().enumerate() {
        for command in commands {
            for role in least.saturating_sub(1)..=least.min(2) {
                let said = mesh.tries(&format!("BOCAGE_TOKEN={} bocage {command}", tokens[role].trim()));
                assert_eq!(said.code, if role < least { 5 } else { 0 }, "{}, {command}: {}", roles[role], said.err);
            }
        }
    }
    mesh.await_page(0, host, "/note", "one");
    mesh.tries("BOCAGE_TOKEN=$(bocage tokens create notes --name plain) bocage volumes list notes")
        .failed(5, &["can only deploy"]);

    mesh.sh("bocage tokens create notes --role operator --name leaver >token");
    let sessions = ["logs notes -f", "exec notes -- sh -c 'echo open >/proc/1/fd/1; sleep 999'"].map(|command| {
        Process(mesh.shell(&format!("BOCAGE_TOKEN=$(cat token) exec bocage {command} &>>seen")).spawn().unwrap())
    });
    mesh.await_output("cat seen", "open");
    mesh.sh("bocage tokens revoke notes leaver");
    for mut session in sessions {
        eventually("the session fails", || session.0.try_wait().unwrap().is_some_and(|it| !it.success()));
    }
}

#[test]
fn a_release_cannot_name_content_by_its_hash_alone() {
    let mesh = &Demo::isolated_with(&["--operators", "3"]);
    mesh.sh("for app in open closed; do mkdir $app; echo $app >$app/index.html; bocage deploy $app --name $app; done");
    let tenant = KeyFile::load(&mesh.path("config/bocage/tenant.key"), Kind::Tenant).unwrap();
    let apps = mesh.json("apps");
    let cell = |app: &str| -> CellId {
        apps.as_array().unwrap().iter().find(|it| it["app"] == app).unwrap()["cell"].as_str().unwrap().parse().unwrap()
    };
    let curl = |app, rest| {
        mesh.sh(&format!(
            "curl -s --unix-socket {}/control.sock localhost/v1/cells/{}/{rest}",
            mesh.field(0, "dir"),
            cell(app)
        ))
    };
    let submit = |keys: &Keypair, action| {
        let op = OpId { session: SessionId::of(&codec::encode(&(keys.public(), &action))), seq: 1 };
        let tenant = tenant.genesis().unwrap().tenant();
        let command = TenantCommand { tenant, cell: Some(cell("open")), op, issued: wall(), action };
        mesh.has("command", codec::encode(&Signed::seal(keys, &command)).0);
        curl("open", "commands --data-binary @command")
    };
    let token = Keypair::from_secret(&[9; 32]);
    let expires = wall() + std::time::Duration::from_hours(1);
    let delegation = Delegation { cell: cell("open"), key: token.public(), name: "ci".into(), expires };
    submit(
        &tenant.keys,
        TenantAction::Authority(Box::new(AuthorityAction::Delegate(Signed::seal(&tenant.keys, &delegation)))),
    );
    for (app, answer) in [("closed", "was not uploaded"), ("guestbook", "was not uploaded"), ("open", "released")] {
        curl(app, "release -o release");
        let release: Release = codec::decode("release", &std::fs::read(mesh.path("release")).unwrap()).unwrap();
        let said = submit(&token, TenantAction::Release(Box::new(Release { app: "open".into(), ..release })));
        assert!(said.contains(answer), "{app}: {said}");
    }
    let said = mesh.sh("BOCAGE_TOKEN=$(bocage tokens create open) bocage deploy closed --name open --yes 2>&1");
    assert!(said.contains("uploading"), "another app's chunks are sent again: {said}");

    // A second tenant with the same bytes becomes an owner on every node. Without that record, it gets nothing.
    mesh.sh("bocage export guestbook first.tar; XDG_CONFIG_HOME=$PWD/other bocage deploy $ROOT/examples/guestbook");
    mesh.await_output("cat demo/*/content/*/*.owners | wc -c", "192");
    mesh.sh("XDG_CONFIG_HOME=$PWD/other bocage export guestbook second.tar; truncate -s 32 demo/*/content/*/*.owners");
    let export = "XDG_CONFIG_HOME=$PWD/other bocage export guestbook third.tar";
    mesh.tries(export).failed(5, &["no proof"]);
}
