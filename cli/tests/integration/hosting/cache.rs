//! The edge cache of an app with a volume: purges, a fire at home, and a cut abroad.

use super::image;
use crate::common::{
    faults::DAEMON,
    hedge::Demo,
    nodes::{PATIENCE, within},
};

const CHINA: usize = 4;
/// Each response is unique, and names its visitor.
const PAGE: &str = r#"#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
echo "$(cat /data/title) ${HTTP_COOKIE:-anonymous} $(cat /proc/sys/kernel/random/uuid)"
"#;

struct Blog {
    mesh: Demo,
    host: String,
}

impl Blog {
    fn deploy(cache: &str) -> Self {
        let busybox = image("busybox");
        let mesh = Demo::isolated(5);
        mesh.has("www/cgi-bin/page", PAGE);
        mesh.has(
            "compose.yaml",
            format!(
                "
name: blog
services:
  web:
    image: {busybox}
    command: httpd -f -p 8080 -h /www
    ports: [8080]
    environment: [PASSWORD, SETTING=kept-at-home]
    volumes: [./www:/www:ro, data:/data]
volumes: {{data: }}
x-bocage:
  home: [FR, DE, BE]
  secrets: {{PASSWORD: generate}}
  cache: {cache}"
            ),
        );
        let host = mesh.live("chmod +x www/cgi-bin/page; bocage deploy");
        mesh.sh("bocage exec blog -- sh -c 'echo first >/data/title; echo rows-at-home >/data/private; sync'");
        mesh.await_three_copies("blog");
        Self { mesh, host }
    }

    /// The response's head and body, over HTTPS.
    fn ask(&self, node: usize, options: &str) -> String {
        let (host, edge) = (&self.host, self.mesh.field(node, "edge_tls"));
        let curl = format!("curl -sim 60 --noproxy '*' --cacert demo/ca.pem --connect-to ::{edge}");
        self.mesh.tries(&format!("{curl} {options} 'https://{host}/cgi-bin/page?utm_source={node}'")).out
    }

    /// The body, once it comes from the cache and has this title.
    fn await_cached(&self, node: usize, title: &str) -> String {
        let mut response = String::new();
        within(PATIENCE, &format!("{title} is cached"), || {
            response = self.ask(node, "-b _ga=1");
            response.contains("cache-status: bocage; hit") && body(&response).starts_with(&format!("{title} anonymous"))
        });
        body(&response).into()
    }

    fn await_state(&self, options: &str, text: &str) {
        self.mesh.await_output(&format!("bocage status blog {options}"), text);
    }
}

fn body(response: &str) -> &str {
    response.split_once("\r\n\r\n").map_or("", |(_, body)| body)
}

#[test]
fn pages_follow_purges_and_restores_and_outlast_a_fire() {
    let blog = Blog::deploy("{paths: {/: 1h}, stale: 1h}");
    let mesh = &blog.mesh;
    let everywhere = |title| mesh.indices().for_each(|node| drop(blog.await_cached(node, title)));
    everywhere("first");
    let snapshot = mesh.json("volumes snapshot blog")["id"].clone();
    mesh.sh("bocage exec blog -- sh -c 'echo second >/data/title; sync'");
    for node in mesh.indices() {
        assert!(body(&blog.ask(node, "-b session=editor")).starts_with("second session=editor"));
        assert!(body(&blog.ask(node, "")).starts_with("first anonymous"));
    }
    mesh.sh("bocage cache purge blog");
    everywhere("second");
    mesh.sh(&format!("bocage volumes restore blog {snapshot} --yes"));
    everywhere("first");
    mesh.sh("bocage configure blog --env LOG=debug");
    everywhere("first");
    mesh.await_output("bocage metrics blog", "cache hit rate");

    let home = mesh.host_of("blog");
    let pages: Vec<_> =
        mesh.indices().filter(|node| *node != home).map(|it| (it, blog.await_cached(it, "first"))).collect();
    let voters = mesh.members("blog", "voter");
    mesh.burn(home);
    let is_up = || blog.ask(pages[0].0, "-m 1 -b session=editor").contains("first session=editor");
    within(PATIENCE, "the app runs elsewhere", || {
        for (node, page) in &pages {
            let response = blog.ask(*node, "");
            // A failover is no purge. Other edges change to a voter without the new instance.
            let has_changed_voter = !voters.contains(node) && body(&response).starts_with("first anonymous");
            assert!(body(&response) == page || has_changed_voter, "through node {node}: {response}");
        }
        is_up()
    });
    assert!(pages.iter().all(|(node, page)| !voters.contains(node) || body(&blog.ask(*node, "")) == page));
}

#[test]
fn a_remote_cache_has_no_secrets_and_serves_through_a_cut_and_a_restart() {
    let blog = Blog::deploy("{paths: {/: 2s}, stale: 1h, at: [CN]}");
    let (mesh, abroad) = (&blog.mesh, blog.mesh.field(CHINA, "dir"));
    assert!(mesh.sh("bocage plan").contains("passwords too, is decrypted in CN"));
    let at_home = mesh.sh("sed 's/at: .CN./at: [DE]/' compose.yaml >at-home.yaml; bocage plan at-home.yaml");
    assert!(at_home.contains("a replica in DE is the cache there") && !at_home.contains("decrypted"), "{at_home}");
    blog.await_state("", "Pages are also cached at elder");
    mesh.await_output("bocage evidence blog", "cached pages and TLS keys");
    blog.await_cached(CHINA, "first");
    mesh.await_output(&format!("grep -raho 'first anonymous' {abroad}/remote-caches"), "first anonymous");
    let password = mesh.sh("bocage secrets get blog PASSWORD");
    let search = format!("grep -rlaF -e kept-at-home -e rows-at-home -e '{}' {abroad}", password.trim());
    assert_eq!(mesh.tries(&search).out, "");

    mesh.partition(CHINA);
    mesh.signal("KILL", &[CHINA], &[DAEMON]);
    mesh.restart(CHINA, &[DAEMON]);
    blog.await_cached(CHINA, "first");
    let write = blog.ask(CHINA, "-d comment");
    assert!(write.contains("\"status\":503") && write.contains("only its cached public pages"), "{write}");
    let address = crate::internet::demo::dig(&mesh.nodes()[CHINA], &blog.host, "+short");
    assert_eq!(address, "127.0.0.1\n");

    mesh.heal();
    mesh.await_output("bocage rm blog --yes 2>&1; bocage apps --output json", "[]");
    within(PATIENCE, "the pages are erased", || mesh.tries(&format!("ls {abroad}/remote-caches")).out.is_empty());
    assert!(!blog.ask(CHINA, "").contains("first anonymous"));
}
