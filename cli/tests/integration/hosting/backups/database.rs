use crate::{
    common::{
        hedge::Demo,
        nodes::{PATIENCE, Process, within},
    },
    hosting::image,
};

/// Every transaction of pgbench adds the same amount to each of these.
const IS_BALANCED: &str = "select (select sum(abalance) from pgbench_accounts) = sum(delta) and \
                           (select sum(bbalance) from pgbench_branches) = sum(delta) from pgbench_history";

impl Demo {
    fn sql(&self, app: &str, query: &str) -> String {
        self.await_output(&format!("bocage exec {app} -- pg_isready"), "accepting");
        self.sh(&format!("bocage exec {app} -- psql -qAtc \"{query}\"")).trim().into()
    }

    /// Returns the number of orders, if the table exists.
    fn check_database(&self, app: &str) -> Option<u32> {
        assert_eq!(self.sql(app, IS_BALANCED), "t");
        self.sh(&format!("bocage exec {app} -- pg_amcheck --install-missing --heapallindexed --parent-check postgres"));
        assert_eq!(self.sh(&format!("bocage exec {app} -- sh -c 'echo $TOKEN'")), "sesame\n");
        let exists = self.sql(app, "select to_regclass('orders') is not null") == "t";
        exists.then(|| self.sql(app, "select count(*) from orders").parse().unwrap())
    }
}

#[test]
fn a_busy_database_outlives_its_mesh_and_returns_to_the_second_before_a_mistake() {
    let postgres = image("postgres");
    let mut mesh = Demo::isolated(3);
    let _garage = mesh.garage();
    let container = format!("container = {{ image = '{postgres}', public = false, start_timeout = '10m' }}");
    mesh.has(
        "bocage.toml",
        format!("app = 'shop'\n{container}\nvolumes.data.path = '/data'\nresources.memory = '512 MiB'"),
    );
    mesh.sh("bocage deploy");
    mesh.sql("shop", "create table orders as select 1 as id");
    mesh.sh("bocage exec shop -- pgbench -iq; printf sesame | bocage secrets set shop TOKEN");
    mesh.await_output("bocage exec shop -- sh -c 'pg_isready && echo $TOKEN'", "sesame");
    mesh.tries("bocage volumes restore shop --at 1s --yes").failed(3, &["has no history", "restore.window"]);

    let load = Process(mesh.shell("exec bocage exec shop -- pgbench -n -c2 -R30 -T3600").spawn().unwrap());
    within(PATIENCE, "the load commits", || mesh.sql("shop", IS_BALANCED) == "t");
    assert!(mesh.vault("bocage backups set shop s3://vault/shop 2>&1").contains("keep a recovery kit away from this"));
    mesh.await_output("bocage volumes list shop", "can be restored to any second");
    // The last order is from the second before `time`, and the table goes within the second after it.
    let mistake = "psql -qAt -c 'insert into orders values (2)' \
        -c 'select pg_sleep(1.05 - extract(epoch from clock_timestamp()) % 1)' \
        -c \"select date_trunc('second', now())\" -c 'drop table orders'";
    let time = mesh.sh(&format!("bocage exec shop -- {mistake}")).trim().to_owned();
    let dropped_ms = bocage_node::settings::wall().0;
    within(PATIENCE, "the archive has the mistake", || {
        mesh.sh("sleep 1");
        mesh.json("status shop")["backups"]["archived_until_ms"].as_u64() > Some(dropped_ms)
    });
    mesh.sh(&format!("bocage volumes restore shop --at '{time}' --name before"));
    assert_eq!(mesh.check_database("before"), Some(2));

    mesh.replace_mesh();
    drop(load);
    mesh.vault("bocage backups verify s3://vault/shop; bocage backups restore s3://vault/shop");
    assert_eq!(mesh.check_database("shop"), None);
    mesh.vault(&format!("bocage backups restore s3://vault/shop --at '{time}' --in-place --yes"));
    assert_eq!(mesh.check_database("shop"), Some(2));

    mesh.vault("rclone copy s3:vault stored; bocage backups restore s3://vault/shop --to out");
    for word in ["PG_VERSION", "pgbench_accounts", "sesame"] {
        let finds = |folder| mesh.tries(&format!("tar -c {folder} | grep -ac {word}")).code == 0;
        assert_eq!(["out", "stored"].map(finds), [true, false], "{word}");
    }
}
