//! The codes that a person carries from the browser to `orc login`. The stored hash covers the challenge, so a
//! code is useless without the verifier of that one command.

use orc_api::{
    RedeemLoginCode,
    credential::{ID_LENGTH, Kind, SECRET_LENGTH},
};
use orc_domain::{Rejection, SignInCommand, SignInRejection, TokenHash, TokenKind};
use orc_internal::sign_in::login_challenge;

use super::{Issue, SignInError, SignIns, stored_parts};
use crate::access::credentials;

impl SignIns {
    pub async fn create_code(&self, challenge: &str) -> Result<Issue, SignInError> {
        if !hex::decode(challenge).is_ok_and(|hash| hash.len() == size_of::<TokenHash>()) {
            let rule =
                "the challenge must have 64 hexadecimal digits: open the whole link that `orc login` prints";
            return Err(Rejection::Invalid(rule.into()).into());
        }
        self.provider().await?;
        let text = credentials::random_digits(ID_LENGTH + SECRET_LENGTH);
        let id = text[..ID_LENGTH].parse().expect("a generated id is valid");
        let hash = TokenHash(credentials::hash(&format!("{text} {}", challenge.to_ascii_lowercase())));
        Ok(Issue { id, text, command: SignInCommand::AddCode { id, hash }.into() })
    }

    pub async fn redeem_code(&self, request: &RedeemLoginCode) -> Result<Issue, SignInError> {
        self.provider().await?;
        let proof = format!("{} {}", request.code, login_challenge(&request.verifier));
        let code = (request.code.get(..ID_LENGTH).and_then(|id| self.cluster.token(&id.parse().ok()?)))
            .filter(|row| row.kind == TokenKind::LoginCode && row.is_valid(self.cluster.now()))
            .filter(|row| credentials::matches(&proof, &row.hash.0))
            .ok_or(SignInRejection::CodeEnded)?;
        let token = credentials::generate(Kind::Token, "");
        let (id, hash) = stored_parts(&token);
        Ok(Issue { id, text: token.text, command: SignInCommand::UseCode { code: code.id, id, hash }.into() })
    }
}
