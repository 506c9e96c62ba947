use crate::{fails, legacy, load, load_over, warns, web};

#[test]
fn services_without_a_limit_share_the_apps_memory() {
    let yaml = |count| {
        web("mem_limit: 100m") + &(0..count).map(|it| format!("  s{it}: {{image: x}}")).collect::<Vec<_>>().join("\n")
    };
    for (count, keys, mib) in [(2, "", 1_124), (12, "", 4_708), (3, "\nx-bocage: {memory: 1g}", 1_124)] {
        let project = load(yaml(count) + keys, &[]).unwrap();
        assert_eq!(project.app.memory_bytes(), mib << 20);
        assert!(project.options.services["s0"].pools_memory && !project.options.services["web"].pools_memory);
    }
    assert_eq!(load_over(legacy(&[]), yaml(12), &[]).unwrap().app.memory_bytes(), 6_244 << 20);
    assert_eq!([7, 11].map(|it| load(yaml(it), &[]).unwrap().app.cpu_millis()), [800, 900]);
    fails(load(yaml(2) + "\nx-bocage: {memory: 2}", &[]), "with a unit");
}

#[test]
fn a_heap_beyond_the_limit_is_reported() {
    for (keys, warning) in [
        ("environment: {OPTS: é -Xms1g -Xmx1g}", "`-Xmx1g` in web can use 1024 MiB"),
        ("command: node --max_old_space_size=600", "x-bocage.memory to 900m"),
        ("command: a -c shared_buffers=2GB\nmem_limit: 1g", "mem_limit to 3072m"),
    ] {
        warns(&load(web(keys), &[]).unwrap(), warning);
    }
    let fits = load(web("command: java -Xmx600m --maxmemory-policy x") + "  b: {image: x}", &[]).unwrap();
    assert!(!fits.warnings.concat().contains("memory"));
}
