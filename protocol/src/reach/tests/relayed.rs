//! Relays that are gone.
use super::*;

#[test]
fn relays_that_cannot_be_reached_give_way_to_one_that_can_and_are_forgotten_with_their_presences() {
    let mut reach = reach(&[]);
    let me = reach.identity.node();
    step(&mut reach, at(0), Input::Link { peer: me, change: LinkChange::Listening { address: LAN.into() } });
    let [dead @ .., living] = [1, 2, 3].map(|number| NodeId([number; 32]));
    let mut outputs = Vec::new();
    for peer in dead.into_iter().chain([living]) {
        let addresses = vec![PUBLIC.into()].into();
        step(&mut reach, at(0), Input::Addresses { peer, addresses, source: Source::Signed });
        outputs.extend(step(&mut reach, at(0), Input::Relays { peer, willing: true }));
    }
    let dials_it = |output: &Output| matches!(output, Output::Dial { peer, .. } if *peer == living);
    assert!(!outputs.iter().any(dials_it));
    for second in 1..20 {
        for peer in dead {
            outputs.extend(step(
                &mut reach,
                at(second * 1_000),
                Input::Link { peer, change: failed(PathKind::Direct) },
            ));
        }
        reach.handle_timeout(at(second * 1_000));
        outputs.extend(drain(&mut reach));
    }
    assert!(outputs.iter().any(dials_it));
    step(&mut reach, at(20_000), Input::Relays { peer: living, willing: false });
    assert!(!reach.peers.get(&living).is_some_and(|peer| peer.is_needed()));
}
