use crate::{
    common::hedge::Demo,
    hosting::{buckets::CREATE, image},
};

#[test]
fn buckets_sites_and_stores_return_from_backups_and_from_an_export_of_everything() {
    let mut mesh = Demo::isolated(4);
    let _garage = mesh.garage();
    mesh.sh(&format!("{CREATE}; mkdir pages; echo first >pages/index.html; bocage deploy pages"));
    mesh.python("-m versions fill photos.json");
    let objects = mesh.python("-m versions show photos.json");
    let visits = mesh.live("bocage deploy $ROOT/examples/visits");
    mesh.sh("bocage kv set visits colour green");
    let instance = mesh.host_of("visits");
    mesh.request(instance, &visits, "POST /visits", 90).unwrap();
    for node in mesh.indices() {
        mesh.await_output(
            &format!("bocage kv get visits count --store visits --node {}", mesh.field(node, "control")),
            "1",
        );
    }
    mesh.vault("for app in photos pages visits; do bocage backups set $app s3://vault/$app; done");
    mesh.try_vault("bocage backups set pages s3://vault/photos").failed(4, &["holds the backups of photos"]);
    let index = mesh.ask("export --all takeout");
    assert_eq!((index["apps"].as_array().unwrap().len(), &index["omitted"]), (3, &serde_json::json!([])));
    assert_eq!(
        mesh.sh("tar -xOf takeout/photos/bundle.tar objects.tar | tar -xO 'photos/objects/folder/é b'"),
        "folder/é b"
    );
    mesh.sh("grep green takeout/visits/stores.json; bocage bill verify takeout/statements.json");

    let edge = mesh.field(0, "edge").to_owned();
    mesh.replace_mesh();
    mesh.sh(&format!("sed -i s/{edge}/{}/ photos.json", mesh.field(0, "edge")));
    for (command, suffix) in
        [("backups restore s3://vault/$app", ""), ("import takeout/$app/bundle.tar --name $app-2", "-2")]
    {
        let restore = |app| mesh.live(&super::with_vault(&format!("app={app}; bocage {command}")));
        let [_, pages, visits] = ["photos", "pages", "visits"].map(restore);
        if !suffix.is_empty() {
            mesh.sh("bocage bucket keys create photos-2 -o json >photos.json");
        }
        assert_eq!(mesh.python("-m versions show photos.json"), objects);
        mesh.await_page(0, &pages, "/", "first");
        mesh.await_page(0, &visits, "/", r#"{"visits":1,"here":[]}"#);
        assert_eq!(mesh.sh(&format!("bocage kv get visits{suffix} colour")).trim(), "green");
    }
    mesh.try_vault("bocage backups restore s3://vault/photos").failed(4, &["already exists"]);
    let files = mesh
        .vault("bocage backups restore s3://vault/photos --to out --path buckets/photos/objects/a >&2; grep -r . out");
    assert_eq!(files, "out/buckets/photos/objects/a:a\n");
}

#[test]
fn enough_recovery_keys_decrypt_without_the_tenants_key_or_a_mesh() {
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    mesh.vault(
        "bocage login; export BOCAGE_KEY=own.key; bocage login --recovery 3 --threshold 2
        mkdir pages; echo first >pages/index.html; bocage deploy pages; bocage backups set pages s3://vault/pages
        bocage keys rotate; rm own.key.retired-0; bocage backups now pages; bocage backups verify pages
        bocage demo stop --dir demo; rm own.key",
    );
    let restore = "bocage backups restore s3://vault/pages --to out";
    mesh.try_vault(restore).failed(5, &["wrong key"]);
    mesh.sh("rm -r config");
    mesh.try_vault(&format!("{restore} --recovery-key own.key.recovery-1")).failed(5, &["wrong key"]);
    mesh.vault(&format!("{restore} --recovery-key=own.key.recovery-{{1,3}}"));
    assert_eq!(mesh.sh("cat out/release/index.html"), "first\n");
}

#[test]
fn nodes_that_may_only_write_back_up_shared_buckets_and_one_returns_alone() {
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    let key = mesh.ask("bucket keys create --tenant");
    let [endpoint, id, secret] = ["endpoint", "access_key_id", "secret_access_key"].map(|name| &key[name]);
    let tenant = format!(
        "export RCLONE_CONFIG_OWN_{{TYPE=s3,PROVIDER=Other,ENDPOINT={endpoint},ACCESS_KEY_ID={id},SECRET_ACCESS_KEY={secret}}}"
    );
    mesh.vault(&format!("{tenant}; for it in one two; do echo $it | rclone rcat own:$it/note; done"));
    let own = format!("AWS_ENDPOINT_URL={endpoint} AWS_ACCESS_KEY_ID={id} AWS_SECRET_ACCESS_KEY={secret}");
    mesh.tries(&format!("{own} bocage backups set s3 s3://one/all")).failed(2, &["is inside s3"]);
    mesh.vault(
        "export GARAGE_CONFIG_FILE=garage/garage.toml
        export BOCAGE_BACKUP_ACCESS_KEY_ID=GK$(printf %024d 1) BOCAGE_BACKUP_SECRET_ACCESS_KEY=$(printf %064d 1)
        garage key import --yes -n nodes $BOCAGE_BACKUP_ACCESS_KEY_ID $BOCAGE_BACKUP_SECRET_ACCESS_KEY
        garage bucket allow --write vault --key nodes
        bocage backups set s3 s3://vault/shared",
    );
    mesh.sh("bocage backups now s3; bocage backups restore s3 --bucket two --name copy");
    assert_eq!(mesh.vault(&format!("{tenant}; rclone cat own:copy")), "two\n");

    // An undeleted app is backed up as before, and still with the nodes' own key.
    mesh.sh("bocage rm s3 --yes; bocage undelete s3; bocage backups now s3");
    mesh.sh("garage -c garage/garage.toml bucket deny --write vault --key nodes");
    mesh.tries("bocage backups now s3").failed(1, &["access denied"]);
}

#[test]
fn an_idle_app_returns_with_the_secrets_of_the_time_into_what_is_left_of_the_mesh() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    mesh.deploy_files(&busybox, "16 MiB", "");
    mesh.sh("echo kept | bocage exec files -- dd of=/www/note conv=fsync");
    mesh.vault("printf good | bocage secrets set files TOKEN; bocage backups set files s3://vault/files; sleep 1");
    let time = jiff::Timestamp::now();
    mesh.sh("printf bad | bocage secrets set files TOKEN; bocage backups now files");

    mesh.burn(2);
    let restore = format!("bocage backups restore files --name copy --at {time}");
    mesh.await_output(&format!("{restore} 2>&1 || true"), "--allow-degraded");
    assert!(mesh.tries(&format!("{restore} --allow-degraded --home NZ")).err.contains("unplaceable"));
    mesh.sh(&format!("{restore} --allow-degraded"));
    assert_eq!(mesh.sh("bocage exec copy -- sh -c 'echo $TOKEN; cat /www/note'"), "good\nkept\n");
    assert_eq!(mesh.json("volumes list copy")["snapshots"], serde_json::json!([]));
}
