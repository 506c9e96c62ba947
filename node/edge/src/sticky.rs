//! Sticky sessions: a cookie names the instance that a visitor's requests prefer.
//!
//! The node that applies a sticky route sets the cookie, and whoever chooses an instance follows it. So an edge needs
//! no setting, and a visitor whose instance has gone simply gets another.

use bocage_protocol::{
    id::InstanceId,
    network::Route,
    route::{Attempt, Decision, Table},
};
use http::{HeaderMap, HeaderValue, Request, Response, header, uri::Scheme};

/// With the sign that ends the name.
const COOKIE: &str = "bocage_instance=";

/// The instance that a cookie names. It says nothing about the visitor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wish {
    /// The start of the cell's id, which tells the apps of a group apart.
    cell: u32,
    number: u64,
}

/// What is needed of a request to a sticky route to answer it with a cookie.
#[derive(Clone, Copy, Debug)]
pub struct Visit {
    pub wish: Option<Wish>,
    is_https: bool,
}

/// For the fuzzer: reads `bytes` as a `Cookie` field. A wish that it names must survive being sent on.
#[must_use]
pub fn fuzz(bytes: &[u8]) -> bool {
    let read = |value| Wish::of(&HeaderMap::from_iter([(header::COOKIE, value)]));
    let Some(wish) = HeaderValue::from_bytes(bytes).ok().and_then(read) else { return false };
    assert_eq!(read(wish.cookie()), Some(wish), "a forwarded cookie names the same instance");
    true
}

impl From<InstanceId> for Wish {
    fn from(InstanceId { cell, number }: InstanceId) -> Self {
        let [a, b, c, d, ..] = cell.0;
        Self { cell: u32::from_be_bytes([a, b, c, d]), number }
    }
}

impl Wish {
    /// Browsers send the cookie of the most specific route first.
    #[must_use]
    pub fn of(request: &HeaderMap) -> Option<Self> {
        let lines = request.get_all(header::COOKIE).iter();
        let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let value = pairs.find_map(|pair| pair.trim_ascii().strip_prefix(COOKIE.as_bytes()))?;
        let (cell, number) = std::str::from_utf8(value).ok()?.split_once('-')?;
        Some(Self { cell: u32::from_str_radix(cell, 16).ok()?, number: number.parse().ok()? })
    }

    /// Goes to the wished instance instead, unless it is down or has failed this request.
    #[must_use]
    pub fn apply(self, decision: Decision, table: &Table, attempt: &Attempt) -> Decision {
        let Decision::Go(chosen) = &decision else { return decision };
        let mut targets = table.of_cell(chosen.instance.cell).into_iter().flat_map(|route| &route.targets);
        let wished =
            targets.find(|it| it.up && Self::from(it.instance) == self && !attempt.tried.contains(&it.instance));
        wished.cloned().map_or(decision, Decision::Go)
    }

    pub(crate) fn cookie(self) -> HeaderValue {
        self.pair().try_into().expect("it is ASCII")
    }

    fn pair(self) -> String {
        format!("{COOKIE}{:08x}-{}", self.cell, self.number)
    }
}

impl Visit {
    #[must_use]
    pub fn of<B>(request: &Request<B>) -> Self {
        Self { wish: Wish::of(request.headers()), is_https: request.uri().scheme() == Some(&Scheme::HTTPS) }
    }

    /// Names the instance that has answered, unless the visitor knows it.
    pub fn assign<B>(self, route: &Route, instance: InstanceId, response: &mut Response<B>) {
        if self.wish == Some(instance.into()) {
            return;
        }
        let path = if route.path.is_empty() { "/" } else { &route.path };
        let secure = if self.is_https { "; Secure" } else { "" };
        let cookie = format!("{}; Path={path}; HttpOnly; SameSite=Lax{secure}", Wish::from(instance).pair());
        if let Ok(cookie) = cookie.try_into() {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
    }
}

/// Whether a cookie's pair, or a `Set-Cookie` line, is this module's.
pub(crate) fn is_own(cookie: &[u8]) -> bool {
    cookie.starts_with(COOKIE.as_bytes())
}

#[cfg(test)]
mod tests {
    use bocage_protocol::id::CellId;

    use super::*;

    const THIRD: InstanceId = InstanceId { cell: CellId([10; 32]), number: 3 };

    #[test]
    fn the_cookie_is_set_until_it_names_the_instance_that_answers() {
        let mut route = Route::default();
        route.path = "/chat".into();
        let set = "bocage_instance=0a0a0a0a-3; Path=/chat; HttpOnly; SameSite=Lax; Secure";
        for (cookies, expected) in [
            ("a=1", Some(set)),
            ("a=1; bocage_instance=0a0a0a0a-3; bocage_instance=0a0a0a0a-4", None),
            ("bocage_instance=0a0a0a0a-4", Some(set)),
            ("bocage_instance=0b0b0b0b-3", Some(set)),
            ("bocage_instance=<script>", Some(set)),
        ] {
            let request = Request::get("https://shop.test/chat").header("cookie", cookies).body(()).unwrap();
            let mut response = Response::new(());
            Visit::of(&request).assign(&route, THIRD, &mut response);
            assert_eq!(response.headers().get("set-cookie").map(|it| it.to_str().unwrap()), expected, "{cookies}");
        }
    }
}
