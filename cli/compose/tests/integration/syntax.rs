use std::collections::BTreeMap;

use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
    test_runner::RngSeed,
};

use crate::{SHOP, env, fails, load, warns, web};

#[test]
fn encodings_and_line_endings_do_not_matter() {
    let (expected, windows) = (load(SHOP, &[]).unwrap().app, format!("\u{feff}{}", SHOP.replace('\n', "\r\n")));
    let utf16 = |order: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(order).collect::<Vec<_>>();
    for bytes in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), windows.clone().into()] {
        assert_eq!(load(bytes, &[]).unwrap().app, expected);
    }
    assert_eq!(fails(load(b"a: b\nc: \xe9", &[]), "UTF-8").line, 2);
}

#[test]
fn damage_from_pasting_is_named() {
    fails(load(format!("```yaml\n{SHOP}```"), &[]), "Markdown fence on line 1");
    fails(load(SHOP.replace("  ", "\t"), &[]), "instead of tabs");
    fails(load(SHOP.replace("user: ", "user:\u{a0}"), &[]), "no-break space on line 5");
}

#[test]
fn brackets_and_quotes_may_be_indented_as_docker_allows() {
    let project = load(web("entrypoint: [\na,\n'b'\n]\ncommand: \"sh -c 'c\nd'\n\""), &[]).unwrap();
    assert_eq!(project.app.services[0].arguments(None), ["a", "b", "sh", "-c", "c d"]);
}

#[test]
fn variables_expand_as_in_compose() {
    let expand = |text| load(web(&format!("environment:\n  X: {text}")), &[(".env", "A=1\nE=\nSHELL_VAR=file")]);
    for (text, expected) in [
        ("$A ${A}b $$A $1 $(x) $", "1 1b $A $1 $(x) $"),
        ("${E:-d}|${E-d}|${U-d}|${E?x}", "d||d|"),
        ("${A:+y}|${E:+y}|${E+y}|${U+y}", "y||y|"),
        ("${U:-${E:-$A}} ${U:-{a}} ${A:-{a}b} ${A:-${U:?no}}", "1 {a} 1 1"),
        ("$SHELL_VAR $COMPOSE_PROJECT_NAME", "shell my-app"),
    ] {
        assert_eq!(expand(text).unwrap().app.services[0].env[0].1, expected);
    }
    warns(&expand("$U$V$U").unwrap(), "sets them: U, V.");
    assert_eq!(fails(expand("${E:?set it}"), "E has no value: set it").line, 5);
    for text in ["${", "${}", "${A:}", "${A/x/y}"] {
        fails(expand(text), "$$ for a literal");
    }
}

#[test]
fn environment_files_follow_composes_rules() {
    let first =
        "# c\nexport A=1\nB = b c # d\nC=a#b\nD=\"\\t\\$A $A\n\" # c\nE='$A\\n\\''\nF: f\nSHELL_VAR\nU\nY=1\nZ=1";
    let yaml = web("env_file: [a, {path: b, format: raw}, {path: c, required: false}]\nenvironment: [Y, Z=2=3]");
    let project = load(&yaml, &[("a", first), ("b", "R='$A' #")]).unwrap();
    let expected = ["A=1", "B=b c", "C=a#b", "D=\t$A 1\n", "E=$A\\n'", "F=f", "R='$A' #", "SHELL_VAR=shell", "Z=2=3"];
    assert_eq!(env(&project.app.services[0]), expected);
    let error = fails(load(&yaml, &[("a", "A='\n'\nB=\"hunter2")]), "/a:3:1: the value of B has no closing quote");
    assert!(!error.to_string().contains("hunter2"));
}

#[test]
fn extends_and_the_override_file_merge() {
    let base = "services: {base: {environment: [A=1, B=1], command: [a], cap_drop: [KILL], env_file: vars, user: x}}";
    let over = "services: {web: {environment: [C=3], ports: !override [81], user: !reset null, volumes: [/v]}}";
    let yaml =
        web("extends: {file: lib/base.yml, service: base}\nenvironment: {B: 2}\ncommand: [b]\ncap_drop: [CHOWN]\n\
             ports: [80]\nvolumes: ['./missing:/v']");
    let project = load(yaml, &[("lib/base.yml", base), ("lib/vars", "D=4"), ("compose.override.yml", over)]).unwrap();
    let service = &project.app.services[0];
    assert_eq!(env(service), ["A=1", "B=2", "C=3", "D=4"]);
    assert_eq!(service.arguments(None), ["b"]);
    assert_eq!(service.cap_drop, ["KILL", "CHOWN"]);
    assert_eq!((&service.user, project.app.ingress.as_ref().unwrap().port), (&None, 81));
    warns(&project, "compose.override.yml");
}

#[test]
fn expansion_is_bounded() {
    let aliases: Vec<_> =
        (1..20).map(|it| format!("x-{it}: &a{it} [{}]", format!("*a{},", it - 1).repeat(9))).collect();
    fails(load(format!("x-0: &a0 x\n{}", aliases.join("\n")), &[]), "expands to over");
    fails(load(web(""), &[(".env", &"A=x$A$A\n".repeat(64))]), "expands to over");
    fails(load("a: &a [*a]", &[]), "refers to itself");
    fails(load("[".repeat(99) + &"]".repeat(99), &[]), "nested");
    fails(load(web(&format!("user: {}{}", "${U:-".repeat(99), "}".repeat(99))), &[]), "nested");
    fails(load(vec![b'#'; 2 << 20], &[]), "exceeds 1 MiB");
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default()
    })]

    #[test]
    fn a_damaged_file_gives_an_app_or_a_located_error(
        edits in vec((any::<Index>(), select("\n\t :-'\"[]{}$*&!#\\é09".chars().collect::<Vec<_>>())), 1..4),
    ) {
        let mut text: Vec<char> = SHOP.chars().collect();
        for (index, character) in edits {
            *index.get_mut(&mut text) = character;
        }
        let text = String::from_iter(text);
        match load(&text, &[]) {
            Ok(project) => prop_assert_eq!(project.images.len(), project.app.services.len()),
            Err(error) => prop_assert!((1..=text.lines().count() + 1).contains(&error.line) && !error.help.is_empty()),
        }
    }

    #[test]
    fn any_value_survives_quoting(value in "[ -~é\n]{0,30}") {
        let file = format!("A=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$"));
        prop_assert_eq!(&bocage_compose::parse_env(file.as_bytes(), ".env".as_ref(), &BTreeMap::new())?["A"], &value);
    }
}
