//! Who may ask. Over the node's own unix socket: whoever can open it, as the file's permissions say. Over TCP: whoever
//! signs the request with a tenant's or the operator's key, once, now.
pub(super) mod detached;

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use bocage_api::signing::{AddressedRequest, SignedRequest, random};
use bocage_protocol::{
    cell::Token,
    codec,
    id::{NodeId, OperatorId, TenantId},
    identity::{Lineage, Party, PublicKey},
    record::Keyring,
    refusal::{Code, Refusal},
    time::Timestamp,
};
use data_encoding::BASE64;
use http::{HeaderMap, request::Parts};

pub use bocage_api::signing::{AUTHORIZATION, Audience, ControlRequest, Scope, sign, sign_within};

/// A request older or newer than this is refused: clocks differ, but not so much.
const AGE_MAX: Duration = Duration::from_mins(2);
/// Nonces remembered, of the operator and of all tenants together; of more, the oldest is forgotten, and its request is too old by then at the usual rates.
const NONCES_MAX: usize = 100_000;

/// How a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Via {
    Socket,
    Port,
    Endpoint,
    Peer,
}

/// Who asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// Through the unix socket: this machine's own user.
    Local,
    /// The operator of this node.
    Operator,
    /// A tenant.
    Tenant(TenantId),
}

impl Caller {
    /// Whether it may see and do what is a tenant's.
    #[must_use]
    pub fn is_tenant(&self, tenant: TenantId) -> bool {
        match self {
            Self::Local => true,
            Self::Tenant(caller) => *caller == tenant,
            Self::Operator => false,
        }
    }

    /// Whether it may change what this node offers.
    #[must_use]
    pub fn is_operator(&self) -> bool {
        matches!(self, Self::Local | Self::Operator)
    }
}

/// The key that a request claims to be signed with, and its token. Neither is verified.
pub(super) fn claimed_signer(headers: &HeaderMap) -> Option<(PublicKey, Option<Token>)> {
    let bytes = BASE64.decode(headers.get(AUTHORIZATION)?.as_bytes()).ok()?;
    let signed: SignedRequest = codec::decode("signed request", &bytes).ok()?;
    Some((signed.request.key(), signed.delegation.as_ref().and_then(Token::open)))
}

const REPLAYED: &str = "replayed request: sign a new one";
const OTHER_REQUEST: &str = "the signature does not match the request";

/// A caller whose signature holds, and the hash of the body that was signed with it.
#[derive(Clone, Copy, Debug)]
pub struct Announced {
    pub(super) caller: Caller,
    body: [u8; 32],
}

/// Checks signed requests, each once.
#[derive(Debug)]
pub struct Door {
    operator: OperatorId,
    /// Apart: anybody can be a tenant, and have nonces forgotten by sending many.
    of_operator: Mutex<Seen>,
    of_tenants: Mutex<Seen>,
    of_endpoint: Mutex<Epoch>,
}

/// The public endpoint forgets its nonces only together with its challenge, so no flood makes a request valid again.
#[derive(Debug)]
struct Epoch {
    challenge: [u8; 16],
    nonces: BTreeSet<[u8; 16]>,
}

impl Default for Epoch {
    fn default() -> Self {
        Self { challenge: random(), nonces: BTreeSet::new() }
    }
}

#[derive(Debug, Default)]
struct Seen {
    nonces: BTreeSet<[u8; 16]>,
    order: VecDeque<[u8; 16]>,
}

impl Door {
    /// A door of this operator's node.
    #[must_use]
    pub fn new(operator: OperatorId) -> Self {
        Self { operator, of_operator: Mutex::default(), of_tenants: Mutex::default(), of_endpoint: Mutex::default() }
    }

    /// Who asks, over TCP.
    ///
    /// # Errors
    /// When the request is not signed, or the signature does not fit this very request, or it came before, or the key that
    /// signed is dead as far as `keyring` knows.
    pub fn check(
        &self,
        headers: &HeaderMap,
        method: &str,
        path: &str,
        body: &[u8],
        wall: Timestamp,
        keyring: &Keyring,
    ) -> Result<Caller, Refusal> {
        self.check_head(headers, method, path, wall, keyring)?.with_body(body)
    }

    /// Who asks, as far as the head of a request tells: nobody else's body is read at all.
    ///
    /// # Errors
    /// As [`Door::check`]. The request counts as having come.
    pub fn check_head(
        &self,
        headers: &HeaderMap,
        method: &str,
        path: &str,
        wall: Timestamp,
        keyring: &Keyring,
    ) -> Result<Announced, Refusal> {
        let (caller, request, None) = self.authenticate(headers, method, path, wall, keyring)? else {
            return Err(refuse("a deploy token cannot make this request"));
        };
        self.spend(caller, &request)?;
        Ok(Announced { caller, body: request.body })
    }

    pub(super) fn challenge(&self) -> [u8; 16] {
        self.of_endpoint.lock().unwrap_or_else(PoisonError::into_inner).challenge
    }

    /// As [`Door::check_head`]. The caller must restrict a delegate. `Fenced` means that the challenge is stale.
    pub(super) fn check_via(
        &self,
        via: Via,
        me: NodeId,
        parts: &Parts,
        wall: Timestamp,
        keyring: &Keyring,
    ) -> Result<(Announced, Option<Token>), Refusal> {
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let (caller, request, delegation) =
            self.authenticate(&parts.headers, parts.method.as_str(), path, wall, keyring)?;
        match (via, request.audience) {
            (Via::Endpoint, Some(audience)) if audience.node == me => {
                let mut epoch = self.of_endpoint.lock().unwrap_or_else(PoisonError::into_inner);
                if epoch.nonces.len() >= NONCES_MAX {
                    *epoch = Epoch::default();
                }
                if audience.challenge != epoch.challenge {
                    return Err(Refusal::definite(Code::Fenced, "the request was signed for an earlier challenge"));
                }
                if !epoch.nonces.insert(request.nonce) {
                    return Err(refuse(REPLAYED));
                }
            }
            (Via::Endpoint, _) | (Via::Port, Some(_)) => {
                return Err(refuse("the request was not signed for this endpoint"));
            }
            (Via::Port | Via::Peer | Via::Socket, _) => self.spend(caller, &request)?,
        }
        Ok((Announced { caller, body: request.body }, delegation))
    }

    fn authenticate(
        &self,
        headers: &HeaderMap,
        method: &str,
        path: &str,
        wall: Timestamp,
        keyring: &Keyring,
    ) -> Result<(Caller, AddressedRequest, Option<Token>), Refusal> {
        let header = headers.get(AUTHORIZATION).ok_or_else(|| {
            refuse(
                "requests over TCP must be signed with a tenant's or operator's key: run bocage login, or use the \
                node's unix socket",
            )
        })?;
        let bytes = BASE64.decode(header.as_bytes()).map_err(|_| refuse("the signature is not base64"))?;
        let signed: SignedRequest =
            codec::decode("signed request", &bytes).map_err(|error| refuse(&error.to_string()))?;
        let party = signed.party.verify().map_err(|error| refuse(&error.to_string()))?;
        let request = signed.request.verify().map_err(|error| refuse(&error.to_string()))?;
        let lineage =
            Lineage { genesis: party.clone().into_inner(), successions: signed.successions.unwrap_or_default() };
        let descent = lineage.verify().map_err(|error| refuse(&error))?;
        let delegation =
            signed.delegation.as_ref().filter(|it| party.party == Party::Tenant && it.key() == descent.key());
        let delegation = delegation.and_then(|it| it.verify().ok().and(Token::open(it)));
        if delegation.as_ref().is_some_and(|it| it.delegation.expires <= wall) {
            return Err(refuse("the deploy token has expired: create another with bocage tokens create"));
        }
        let key = delegation.as_ref().map_or(descent.key(), |it| it.delegation.key);
        if party.key != signed.party.key() || key != signed.request.key() {
            return Err(refuse("the request is not signed by the key of the party that it names"));
        }
        if !keyring.speaks_for(&descent, descent.key()) {
            return Err(refuse(
                "the request is signed by a key that was replaced: use the new key file; if you did not rotate the \
                 key, run bocage keys recover",
            ));
        }
        if request.method != method || request.path != path {
            return Err(refuse(OTHER_REQUEST));
        }
        if request.at.since(wall).max(wall.since(request.at)) > AGE_MAX {
            return Err(refuse("the request's timestamp is off by more than two minutes: check this machine's clock"));
        }
        let caller = match party.party {
            Party::Operator if party.operator() == self.operator => Caller::Operator,
            Party::Operator => return Err(refuse("this node belongs to another operator")),
            Party::Tenant => Caller::Tenant(party.tenant()),
        };
        Ok((caller, request.into_inner(), delegation))
    }

    fn spend(&self, caller: Caller, request: &AddressedRequest) -> Result<(), Refusal> {
        let seen = if caller == Caller::Operator { &self.of_operator } else { &self.of_tenants };
        if !seen.lock().unwrap_or_else(PoisonError::into_inner).first_time(request.nonce) {
            return Err(refuse(REPLAYED));
        }
        Ok(())
    }
}

impl Announced {
    /// The caller, if this is the body that was signed.
    ///
    /// # Errors
    /// When it is another.
    pub fn with_body(self, body: &[u8]) -> Result<Caller, Refusal> {
        if self.body == *blake3::hash(body).as_bytes() {
            return Ok(self.caller);
        }
        Err(refuse(OTHER_REQUEST))
    }
}

fn refuse(why: &str) -> Refusal {
    Refusal::definite(Code::Unauthorised, why)
}

impl Seen {
    fn first_time(&mut self, nonce: [u8; 16]) -> bool {
        if !self.nonces.insert(nonce) {
            return false;
        }
        self.order.push_back(nonce);
        if self.order.len() > NONCES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.nonces.remove(&oldest);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{identity::Keypair, record::KeyWord};

    use super::*;
    use crate::keyfile::KeyFile;
    use crate::keyfile::Kind;

    const NOW: Timestamp = Timestamp(1_000_000);

    fn tenant() -> KeyFile {
        let keys = Keypair::from_secret(&[5; 32]);
        KeyFile { keys, ..KeyFile::generate(Kind::Tenant, "t", Timestamp(1)) }
    }

    fn headers(by: &KeyFile, path: &str, body: &[u8]) -> HeaderMap {
        HeaderMap::from_iter([(AUTHORIZATION, sign(by, "POST", path, body, NOW))])
    }

    fn door() -> Door {
        Door::new(OperatorId::of(b"another"))
    }

    fn check(door: &Door, headers: &HeaderMap, keyring: &Keyring) -> Result<Caller, Refusal> {
        door.check(headers, "POST", "/v1/apps", b"x", NOW, keyring)
    }

    #[test]
    fn a_signed_request_is_let_in_once() {
        let (door, headers, keyring) = (door(), headers(&tenant(), "/v1/apps", b"x"), Keyring::default());
        let caller = check(&door, &headers, &keyring).unwrap();
        assert_eq!(caller, Caller::Tenant(tenant().genesis().unwrap().tenant()));
        assert!(check(&door, &headers, &keyring).is_err(), "a replay");
    }

    #[test]
    fn no_flood_of_tenants_has_a_request_of_the_operator_forgotten() {
        let operator = KeyFile::generate(Kind::Operator, "o", Timestamp(1));
        let door = Door::new(operator.genesis().unwrap().operator());
        let (headers, keyring) = (headers(&operator, "/v1/apps", b"x"), Keyring::default());
        assert_eq!(check(&door, &headers, &keyring).unwrap(), Caller::Operator);
        for nonce in 0..=NONCES_MAX as u128 {
            door.of_tenants.lock().unwrap().first_time(nonce.to_be_bytes());
        }
        assert!(check(&door, &headers, &keyring).is_err());
    }

    #[test]
    fn a_replaced_key_opens_no_door_once_its_successor_is_known() {
        let (door, old, mut keyring) = (door(), tenant(), Keyring::default());
        let new = Keypair::from_secret(&[6; 32]);
        let lineage = old.lineage().unwrap().succeed(&old.keys, &new, NOW).unwrap();
        let next = old.next(new, old.signed_genesis().unwrap(), lineage.clone());
        let caller = check(&door, &headers(&next, "/v1/apps", b"x"), &keyring).unwrap();
        assert_eq!(caller, Caller::Tenant(old.genesis().unwrap().tenant()), "before anybody told this node");
        keyring.learn(&KeyWord::Lineage(lineage));
        assert!(check(&door, &headers(&next, "/v1/apps", b"x"), &keyring).is_ok());
        let refusal = check(&door, &headers(&old, "/v1/apps", b"x"), &keyring).unwrap_err();
        assert!(refusal.detail.contains("bocage keys recover"), "{refusal:?}");
    }

    #[test]
    fn a_signature_is_of_one_method_path_body_and_time() {
        let (door, headers, keyring) = (door(), headers(&tenant(), "/v1/apps", b"x"), Keyring::default());
        let later = NOW + Duration::from_mins(10);
        for (method, path, body, at) in [
            ("PUT", "/v1/apps", b"x", NOW),
            ("POST", "/v1/cells", b"x", NOW),
            ("POST", "/v1/apps", b"y", NOW),
            ("POST", "/v1/apps", b"x", later),
        ] {
            assert!(door.check(&headers, method, path, body, at, &keyring).is_err(), "{method} {path}");
        }
        assert!(check(&door, &HeaderMap::new(), &keyring).is_err(), "unsigned");
    }
}
