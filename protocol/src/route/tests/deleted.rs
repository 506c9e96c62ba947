use super::*;

#[test]
fn a_deleted_app_is_found_through_its_signed_binding_until_that_expires() {
    let founding = fixture::Founding::of(&fixture::hosts(3));
    let (leader, genesis) = (&founding.voters[0], founding.genesis());
    let mut state = crate::cell::State::found(&crate::cell::CellGenesis { rules: 22, ..genesis }).unwrap();
    for (n, action) in (1..).zip([founding.tenant.claim(&state), crate::cell::TenantAction::Remove]) {
        let command = founding.tenant.command(&state, fixture::op("t", n), action);
        state.apply(state.applied() + 1, &fixture::entry(&state, command));
    }
    let records = |outputs: Vec<Output>| {
        let drafts = outputs.into_iter().filter_map(|it| if let Output::Say(draft) = it { Some(draft) } else { None });
        drafts
            .map(|crate::membership::Draft { kind, scope, subject, content, .. }| {
                let order = Order { line: 1, generation: 1, version: 1 };
                let body = RecordBody { kind, scope, subject, order, expires: Timestamp(u64::MAX), content };
                Arc::new(Known::read(Record { signed: Signed::seal(&leader.keys, &body), certificate: None }).unwrap())
            })
            .collect::<Vec<_>>()
    };
    let (mut home, mut other, mut app) = (router_of(leader.node()), router(), state.description());
    app.leader = Some(leader.node());
    let plain = records(step(&mut home, at(0), Input::Described(Arc::new(app)))).pop().unwrap();
    home.handle_timeout(at(13 * 3_600_000));
    let [renewed] = &records(std::iter::from_fn(|| home.poll_output()).collect())[..] else { panic!("one renewal") };
    for (input, is_found) in [
        (Input::Learned(plain), false),
        (Input::Learned(renewed.clone()), true),
        (Input::Expired(renewed.clone()), false),
    ] {
        step(&mut other, at(0), input);
        let outputs = step(&mut other, at(0), Input::Locate(state.cell()));
        assert_eq!(outputs.iter().any(|it| matches!(it, Output::Located { .. })), is_found);
        assert_eq!(other.apps(state.tenant_id(), Some(DELETED_APPS)).len(), usize::from(is_found));
        assert_eq!(other.apps(state.tenant_id(), None), []);
    }
}
