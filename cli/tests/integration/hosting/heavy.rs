use super::image;
use crate::common::{
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, Process, within},
};

#[test]
#[ignore = "slow: .ci/full large"]
fn wordpress_keeps_a_post_and_an_upload() {
    let wordpress = image("wordpress");
    let mesh = Demo::isolated(4);
    let registry = mesh.registry(&wordpress, &["wordpress:6", "mariadb:11"]);
    let host = &mesh.live("cp $ROOT/examples/wordpress/compose.yaml .; echo 0123abcd >db_password.txt; bocage deploy");
    drop(registry);
    let curl =
        format!("curl -sS --fail-with-body -b jar -c jar --connect-to ::{} http://{host}", mesh.field(0, "edge"));
    mesh.sh(&format!(
        "{curl}/wp-admin/install.php?step=2 -d 'user_name=admin&admin_password=pw&admin_password2=pw&admin_email=a@example.org'
        {curl}/wp-login.php -d 'log=admin&pwd=pw'
        nonce=\"X-WP-Nonce: $({curl}/wp-admin/admin-ajax.php?action=rest-nonce)\"
        seq 100000 >numbers.txt
        {curl}/?rest_route=/wp/v2/media -H \"$nonce\" -F file=@numbers.txt
        {curl}/?rest_route=/wp/v2/posts -H \"$nonce\" -d 'status=publish&title=Before+the+fire'"
    ));
    let (lost, began) = (mesh.host_of("blog"), std::time::Instant::now());
    mesh.burn(lost);
    let get = |path: &str| mesh.get((lost + 1) % 4, host, path);
    within(PATIENCE, "the blog is back", || {
        get("/?rest_route=/wp/v2/posts").is_ok_and(|it| it.contains("Before the fire"))
    });
    println!("the blog is back after {:?}", began.elapsed());
    let media: serde_json::Value = serde_json::from_str(&get("/?rest_route=/wp/v2/media").unwrap()).unwrap();
    let path = media[0]["source_url"].as_str().unwrap().split_once(host).unwrap().1;
    assert!(get(path).unwrap() == mesh.sh("cat numbers.txt").trim_end());
}

/// Also prints the memory that it took.
#[test]
#[ignore = "slow: .ci/full large"]
fn a_two_gib_image_deploys_after_an_interruption() {
    let busybox = image("busybox");
    let mesh = Demo::isolated(3);
    let sum = mesh.sh(&format!(
        "skopeo copy -q {busybox} oci:large:latest; head -c 2G /dev/urandom >data; tail -c 1000000 data | md5sum
        tar -cf layer.tar --remove-files data; umoci raw add-layer --image large layer.tar; rm layer.tar"
    ));
    let memory = |field: &str| -> Vec<u64> {
        let kib = |node| mesh.sh(&format!("awk '/{field}/ {{ printf $2 }}' /proc/{}/status", mesh.pid(node, DAEMON)));
        mesh.indices().map(|node| kib(node).parse::<u64>().unwrap() >> 10).collect()
    };
    let before = memory("VmRSS");
    let deploy = "bocage deploy --image oci:large:latest";
    let first = Process(mesh.shell(&format!("exec {deploy} -q")).spawn().unwrap());
    within(PATIENCE * 3, "over half is uploaded", || {
        mesh.sh("du -sm demo/alder | cut -f1").trim().parse::<u64>().unwrap() > 1_200
    });
    drop(first);
    let second = mesh.sh(&format!("/usr/bin/time -f 'CLI peak: %M KiB, %e s' {deploy} 2>&1"));
    println!("{second}daemons: {before:?} MiB before, {:?} MiB at their peak", memory("VmHWM"));
    assert!(second.lines().any(|line| line.contains("uploading ") && line.contains("MiB of 2")), "it resumes");
    assert_eq!(mesh.sh("bocage exec large -- sh -c 'tail -c 1000000 /data | md5sum'"), sum);
}
