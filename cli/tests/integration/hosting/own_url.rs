//! An app knows its URL, and can call it but no other app.

use bocage_tls::LocalCa;

use super::image;
use crate::common::{
    hedge::Demo,
    nodes::{PATIENCE, eventually, within},
};

/// Prints the status of a GET for its first argument, with the second as the Host header.
const GET: &str = "import http.client as h, ssl, sys
scheme, target = sys.argv[1].split('://')
roots = ssl.create_default_context(cafile='/roots.pem')
c = h.HTTPSConnection(target, context=roots) if scheme == 'https' else h.HTTPConnection(target)
c.request('GET', '/', headers=dict(zip(['Host'], sys.argv[2:])))
print(c.getresponse().status, end='')";

#[test]
fn an_app_reaches_only_itself_and_restarts_when_its_url_changes() {
    let python = image("python");
    let (mesh, ca) = (Demo::isolated(3), LocalCa::generate().unwrap());
    let identity = ca.issue(&["added.test".into()]).unwrap();
    mesh.has("cert.pem", identity.chain_pem());
    mesh.has("key.pem", identity.key_pem());
    mesh.has("roots.pem", format!("{}{}", mesh.sh("cat demo/ca.pem"), ca.certificate_pem()));
    mesh.has("get.py", GET);
    mesh.has("site/index.html", "another app");
    let other = mesh.live("bocage deploy site");
    let deploy = |domains: &str| {
        mesh.has(
            "compose.yaml",
            format!(
                "name: shop\nx-bocage: {{allowed_outbound_hosts: [other.test], domains: [{domains}]}}\nservices:
  web: {{image: '{python}', command: python3 -m http.server 80, ports: [80], environment: ['URL=${{BOCAGE_URL}}'],
    volumes: ['./get.py:/get.py:ro', './roots.pem:/roots.pem:ro']}}"
            ),
        );
        mesh.sh("bocage deploy").trim_end_matches(['/', '\n']).to_owned()
    };
    let url = || mesh.tries("bocage exec shop -- sh -c 'echo -n $URL'").out;
    let get = |arguments: &str| mesh.tries(&format!("bocage exec shop -- python3 /get.py {arguments}")).out;

    let printed = deploy("");
    let (host, port) = printed.strip_prefix("http://").unwrap().split_once(':').unwrap();
    assert_eq!(url(), printed);
    for own in [printed.clone(), format!("https://{host}"), format!("http://127.0.0.1:{port}")] {
        eventually(&own, || get(&format!("{own} {host}")) == "200");
        assert_eq!(get(&format!("{own} {other}")), "421", "{own}");
    }

    mesh.sh("bocage domains add shop added.test --cert cert.pem --cert-key key.pem");
    within(PATIENCE, "it restarts", || url().starts_with("https://added.test:"));
    eventually("it reaches the added domain", || get(&url()) == "200");

    deploy("first.test, a.test");
    assert_eq!(url(), format!("http://first.test:{port}"));
    eventually("it reaches the release's domain", || get(&url()) == "200");
}
