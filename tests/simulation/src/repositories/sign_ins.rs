//! People sign in through the host while nodes fail. Each call goes to a random node. Each person comes only once, so
//! a request that takes effect late cannot disturb a later check.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use hyper::{Method, StatusCode};
use orc_api::{ProviderKind, SetSignIn, SignInProvider};
use orc_internal::{
    git_host::Answer,
    sign_in::{Attempt, HostPermission, Person, Provider, Providers, login_challenge},
};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{COUNT, Host, World, host::URL};
use crate::{
    harness::{Harness, Phase},
    http::{ApiRequest, Reply},
};

const VISITS_MIN: usize = 6;

/// A header with a credential.
type Credential = (&'static str, String);

/// The code `ACCOUNT.HISTORY` stands for the login `pHISTORY`, which may read the repository of that history.
impl Providers for Host {
    fn locate(&self, request: SetSignIn) -> Answer<'_, Provider> {
        let mut public = SignInProvider::default();
        (public.kind, public.url, public.client_id) = (ProviderKind::Gitea, request.url, request.client_id);
        let api_url = Some(format!("{URL}api"));
        Box::pin(ready(Ok(Provider { public, client_secret: request.client_secret, api_url })))
    }

    fn authorize<'a>(&'a self, _: &'a Provider, attempt: &'a Attempt) -> Answer<'a, String> {
        Box::pin(ready(Ok(format!("{URL}authorize?state={}", attempt.state))))
    }

    fn redeem<'a>(
        &'a self,
        _: &'a Provider,
        _: &'a Attempt,
        code: &'a str,
        _: &'a BTreeSet<u64>,
    ) -> Answer<'a, Person> {
        let history =
            code.split_once('.').and_then(|(_, end)| end.parse().ok()).expect("a code names a history");
        let (login, permissions) = (format!("p{history}"), BTreeMap::from([(history, HostPermission::Read)]));
        Box::pin(ready(Ok(Person {
            id: code.to_owned(),
            login,
            groups: BTreeSet::new(),
            has_hidden_groups: false,
            permissions,
        })))
    }
}

pub async fn set_provider(harness: &Harness, rng: &mut Rng) -> Result<()> {
    let body = json!({"url": URL.trim_end_matches('/'), "clientId": "orc", "clientSecret": "secret"});
    harness.require(ApiRequest::new(Method::PUT, "/access/sign-in").json(body), rng).await.map(drop)
}

pub(super) async fn run(world: &World, mut rng: Rng) -> Result<()> {
    let mut token_count = 0;
    // After the faults, a node stays down and slows each call.
    let is_due = |history: &usize| *history < VISITS_MIN || world.harness.phase() < Phase::Recovery;
    for history in (0..COUNT / 2).take_while(is_due) {
        let was_restored = world.is_restored();
        let result = Visit { harness: &world.harness, history, rng: rng.fork() }.check().await;
        // A restore loses the rows since its backup, and is recorded shortly afterwards.
        sleep(Duration::from_millis(200)).await;
        if was_restored == world.is_restored() {
            token_count += result.with_context(|| format!("the sign-in of p{history}"))?;
        }
    }
    ensure!(token_count > 0, "no code of `orc login` gave a token");
    Ok(())
}

struct Visit<'a> {
    harness: &'a Harness,
    history: usize,
    rng: Rng,
}

impl Visit<'_> {
    /// Returns the number of tokens from `orc login`.
    async fn check(mut self) -> Result<usize> {
        let first = self.sign_in("first").await?;
        let session = ("cookie", first.cookie.with_context(|| format!("it is refused: {}", first.body))?);
        let tokens = self.log_in(&session).await?;
        ensure!(tokens.len() <= 1, "P19: one code gave two tokens");
        // A fault may begin meanwhile, so that a node knows the session and misses its end.
        sleep(Duration::from_millis(self.rng.u64(..4_000))).await;
        ensure!(self.sign_in("second").await?.cookie.is_none(), "another account has got the same name");
        for credential in tokens.iter().chain([&session]) {
            let found =
                [self.read(credential, self.history).await?, self.read(credential, self.history + 1).await?];
            ensure!(
                found == [StatusCode::OK, StatusCode::FORBIDDEN],
                "its own repository and another answer {found:?}"
            );
        }
        let path = format!("/access/grants/user:p{}", self.history);
        self.harness.require(ApiRequest::new(Method::DELETE, &path), &mut self.rng).await?;
        for credential in tokens.iter().chain([&session]) {
            let status = self.read(credential, self.history).await?;
            ensure!(status == StatusCode::UNAUTHORIZED, "P19: a read after the revocation answers {status}");
        }
        Ok(tokens.len())
    }

    async fn sign_in(&mut self, account: &str) -> Result<Reply> {
        let started = self.harness.require(post("/access/sign-in/start", json!({})), &mut self.rng).await?;
        let (_, state) =
            started.body["url"].as_str().and_then(|url| url.split_once('?')).context("it has no link")?;
        let body = json!({"query": format!("{state}&code={account}.{}", self.history)});
        let request = post("/access/sign-in/finish", body)
            .header("cookie", started.cookie.context("it has no ticket")?);
        self.harness.call(request, &mut self.rng).await
    }

    /// Redeems one code twice at once. After a lost answer, both calls may be refused.
    async fn log_in(&mut self, (name, value): &Credential) -> Result<Vec<Credential>> {
        let request = post("/access/sign-in/codes", json!({"challenge": login_challenge("verifier")}));
        let created = self.harness.require(request.header(name, value), &mut self.rng).await?;
        let request =
            post("/access/sign-in/tokens", json!({"code": created.body["code"], "verifier": "verifier"}));
        let mut forked = self.rng.fork();
        let (one, other) = tokio::try_join!(
            self.harness.call(request.clone(), &mut forked),
            self.harness.call(request, &mut self.rng)
        )?;
        let token =
            |reply: Reply| Some(("authorization", format!("Bearer {}", reply.body["token"].as_str()?)));
        Ok([one, other].into_iter().filter_map(token).collect())
    }

    async fn read(&mut self, (name, value): &Credential, history: usize) -> Result<StatusCode> {
        let path = format!("/repos/h{history}/environments");
        let request = ApiRequest::new(Method::GET, &path).token(None).header(name, value);
        Ok(self.harness.call(request, &mut self.rng).await?.status)
    }
}

fn post(path: &str, body: Value) -> ApiRequest<'_> {
    ApiRequest::new(Method::POST, path).token(None).json(body)
}
