use crate::common::hedge::Demo;

#[test]
fn a_site_is_released_rolled_back_exported_and_outlives_its_host() {
    let mesh = Demo::isolated(4);
    for (name, text) in
        [("index.html", "one"), (".env", "secret"), (".well-known/a", "known"), ("netlify.toml", "[build]")]
    {
        mesh.has(&format!("My Shop/public/{name}"), text);
    }
    mesh.has("My Shop/public/large.txt", "0123456789".repeat(600_000));
    mesh.has("My Shop/public/_redirects", "/home / 200\r\n");
    let deploy = "bocage deploy 'My Shop/public/'";
    let host = &mesh.live(deploy);
    for node in mesh.indices() {
        mesh.await_page(node, host, "/", "one");
        assert_eq!(mesh.get(node, host, "/.well-known/a").unwrap(), "known");
        assert!(mesh.get(node, host, "/.env").unwrap_err().contains(" 404 "));
        assert_eq!(mesh.get(node, host, "/home").unwrap(), "one");
        assert!(mesh.get(node, host, "/_redirects").unwrap_err().contains(" 404 "));
        let curl = format!("curl -sf -H 'Host: {host}' http://{}/large.txt", mesh.field(node, "edge"));
        assert_eq!(
            mesh.sh(&format!("{curl} --compressed | cmp - My*/public/large.txt; {curl} -r 5000003-5000005")),
            "345"
        );
    }

    mesh.has("My Shop/public/index.html", "two");
    let second = mesh.tries(deploy).err;
    assert!(second.contains("uploading") && !second.contains("MiB of"), "only the change is uploaded: {second}");
    assert_eq!(mesh.get(0, host, "/").unwrap(), "two");
    mesh.tries(&format!("ln -s ../../config 'My Shop/public/keys'; {deploy}")).failed(2, &["keys", "outside"]);
    mesh.tries("mkdir source; cd source; touch index.html server.key; bocage deploy").failed(2, &["server.key"]);
    mesh.tries("cd source; mv server.key app.py; bocage deploy").failed(2, &["server code", "app.py"]);
    mesh.has("source/_headers", "/*\n  Basic-Auth: a:b");
    mesh.tries("cd source; rm app.py; bocage deploy").failed(2, &["_headers: line 2", "Basic-Auth"]);
    mesh.sh("bocage rollback my-shop; bocage export my-shop shop.tar");
    assert_eq!(mesh.get(0, &mesh.live("bocage import shop.tar --name copy"), "/").unwrap(), "one");

    mesh.has("cached.toml", "app = 'cached'\nsite.path = 'pages'\ncache.paths.'/' = '1h'");
    mesh.has("pages/index.html", "cached");
    let cached = mesh.live("bocage deploy cached.toml");
    mesh.await_output(&format!("curl -si -H 'Host: {cached}' {}/", mesh.field(0, "edge")), "bocage; hit");

    let lost = mesh.host_of("my-shop");
    mesh.burn(lost);
    mesh.await_page((lost + 1) % 4, host, "/", "one");
}
