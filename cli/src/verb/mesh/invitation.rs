//! The text of an invite: the protocol's token, and the settings that a joiner copies.

use bocage_protocol::{
    charter::{BadToken, Token},
    codec,
    identity::{Envelope, Founding},
};
use data_encoding::BASE64URL_NOPAD;
use minicbor::{Decode, Encode};

const PREFIX: &str = "bocage-invite-1.";

pub(crate) struct Invitation {
    pub(crate) token: Token,
    /// Absent from invites that release 0.1.0 created or cosigned.
    pub(crate) zone: Option<String>,
}

/// The fields of [`Token`], which programs build field by field, and one that its decoder skips.
#[derive(Encode, Decode)]
struct TokenWithZone {
    #[n(0)]
    founding: Founding,
    #[n(1)]
    invites: Vec<Envelope>,
    #[cbor(n(2), with = "minicbor::bytes")]
    bearer: [u8; 32],
    #[n(3)]
    addresses: Vec<String>,
    #[n(4)]
    zone: Option<String>,
}

impl Invitation {
    pub(crate) fn text(self) -> String {
        let Self { token: Token { founding, invites, bearer, addresses }, zone } = self;
        let bytes = codec::encode(&TokenWithZone { founding, invites, bearer, addresses, zone });
        format!("{PREFIX}{}", BASE64URL_NOPAD.encode(&bytes))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, BadToken> {
        let token = Token::parse(text)?;
        let text: String = text.split_whitespace().collect();
        let bytes = text.strip_prefix(PREFIX).and_then(|text| BASE64URL_NOPAD.decode(text.as_bytes()).ok());
        let whole = bytes.and_then(|bytes| codec::decode::<TokenWithZone>("invite", &bytes).ok());
        Ok(Self { token, zone: whole.ok_or(BadToken::Damaged)?.zone })
    }
}
