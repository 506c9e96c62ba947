//! Components built with other platforms' SDKs.
use bocage_node::runtime::{StartError, wasm::check};

use super::world::{INSTANCE, World, bytes, order};

const SPIN_5: &[u8] = include_bytes!("../../../examples/fixtures/toolchains/spin5.wasm");
const SPIN_7: &[u8] = include_bytes!("../../../examples/fixtures/toolchains/spin7.wasm");
const WASMCLOUD: &[u8] = include_bytes!("../../../examples/fixtures/toolchains/wcloud.wasm");

#[tokio::test]
async fn each_sdk_has_stores_variables_environment_and_logs() {
    for (name, component) in [("spin5", SPIN_5), ("spin7", SPIN_7), ("wcloud", WASMCLOUD)] {
        let world = World::with(|config| config.wasi_0_3 = check(component).unwrap().wasi_0_3);
        let mut order = order(INSTANCE, component);
        order.env.push(("name".into(), "été".into()));
        world.runtime.start(order, bytes(component)).await.unwrap();
        for hits in 1..=2 {
            assert_eq!(world.get("/").await, Ok((200, format!("{name} hits={hits} keys=hits config=été env=été\n"))));
        }
        world.runtime.finished().await;
        let log = world.logs.tail(INSTANCE.cell);
        assert!(log.len() == 2 && log.iter().all(|line| line.text.ends_with("one line")), "{log:?}");
    }
}

#[tokio::test]
async fn wasi_0_3_needs_the_hosters_consent() {
    let Err(StartError::Mismatch(why)) = World::new().start(SPIN_7).await else { panic!() };
    assert!(why.contains("wasi_0_3 = true"), "{why}");
}
