//! What a call is: a message that says what it asks of policies, plans what is to be written and what is
//! answered, and may act on this node once that stands. A plan decides on what its permit shows, and must
//! never look at anything else.

use futures_util::future::BoxFuture;
use tenure_backends::question::Answers;
use tenure_core::{
    state::Txn,
    token::{self, Action, Caller, Permit, authorize},
    types::TokenId,
};
use tenure_proto::Rpc;
use tokio::time::Instant;

use super::{ListWindow, UnauthenticatedEndpoint};
use crate::{error::Error, instance::Instance, requester::Requester};

/// Where a call is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// On any unsealed node, on a state that shows every acknowledged write.
    Read,
    /// On the active node.
    Write,
    /// On the active node, unless it leads to [what any node answers](Call::is_anywhere).
    Routed,
    /// On this very node, whichever it is: never passed on.
    Here,
}

/// What a call takes of the ration of its caller.
#[derive(Clone, Copy)]
pub enum Ration<'a> {
    /// It begins what takes shares.
    Attempt,
    /// It gives this share.
    Share(&'a [u8]),
}

/// A call of the core, one `impl` in `operations/`.
pub trait Call: Rpc {
    /// Where it is carried out.
    const ACCESS: Access;
    /// What policies are asked about it.
    type Action: Action;

    /// What policies are asked. What else is wrong with the message is told to those who may make the call.
    ///
    /// # Errors
    /// It has no path: a name in it is none.
    fn action(&self) -> Result<Self::Action, Error>;

    /// Where rate limits count a message whose [`action`](Self::action) fails: by a field that can't be read
    /// nobody gets around them.
    fn unread_path(&self) -> &str {
        folder_of(Self::METHOD)
    }

    /// Finds out whether the caller may make the call. Calls on the paths of mounts look there first, where
    /// they lead.
    ///
    /// # Errors
    /// The refusal that the caller sees.
    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, Self::Action>, Error> {
        Ok(authorize(scope.context, scope.caller, self.action()?)?)
    }

    /// Decides on the state of the permit. Pure but for randomness; may be called again. What has nothing
    /// to plan is done on the node itself.
    ///
    /// # Errors
    /// The refusal that the caller sees.
    fn plan(
        &self,
        _permit: &Permit<'_, Self::Action>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned::answer(Self::Answer::default()))
    }

    /// Plans a call that needs no token, such as a login; `None`: it needs one.
    fn plan_unauthenticated(
        &self,
        _scope: &UnauthenticatedScope<'_>,
    ) -> Option<Result<Planned<Self::Answer>, Error>> {
        None
    }

    /// Whether any unsealed node answers it, as it would a read.
    fn is_anywhere(&self, _context: token::Context<'_>) -> bool {
        false
    }

    /// Whether the caller may still make a call that was carried out before. Errors other than
    /// PERMISSION_DENIED say nothing about that: the first try has changed the state.
    ///
    /// # Errors
    /// The refusal that the caller sees.
    fn still_allowed(&self, scope: &Scope<'_>) -> Result<(), Error> {
        let permit = self.authorize(scope)?;
        self.plan(&permit, scope).map(drop)
    }

    /// The calls that it belongs to, which a listener may take from callers without a token.
    const UNAUTHENTICATED: Option<UnauthenticatedEndpoint> = None;

    /// Whether it is answered without a quorum, too, by what this node knew last: its caller's token
    /// is judged by that state, and the answer says so. For what shows operators why nothing goes on.
    const SHOWS_LAST_STATE: bool = false;

    /// Whether its answer is a page of names and facts, which may be long and holds no secret.
    const IS_LIST: bool = false;

    /// The id under which a retried call acts once.
    fn request_id(&self) -> &str {
        ""
    }

    /// What it was asked with, if that is the text of a JSON object: audits show it as such.
    fn data(&self) -> Option<&[u8]> {
        None
    }

    /// Whether it gives a key share, or begins what takes them: that is rationed.
    fn ration(&self) -> Option<Ration<'_>> {
        None
    }

    /// What is done on this node once the plan stands; `None`: nothing.
    fn effect<'a>(&'a self, _on: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        None
    }

    /// Puts into a planned answer what another system has drawn since: the text of a JSON object.
    fn complete(_answer: &mut Self::Answer, _drawn: Vec<u8>) {}

    /// Plans one page of a list that is requested as a whole. It may skip rows that
    /// [`reduce`](Self::reduce) would drop.
    fn plan_reduced(
        &self,
        permit: &Permit<'_, Self::Action>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        self.plan(permit, scope)
    }

    /// The call for the next page, if its answer is one of several.
    fn next_page(&self, _answer: &Self::Answer) -> Option<Self> {
        None
    }

    /// Leaves out of a page what a list as a whole doesn't show, and may turn to where it goes on.
    fn reduce(&self, _page: &mut Self::Answer) {}

    /// Of the answer to a list, keeps the rows in this window. It has a next page if others follow them.
    fn keep(&self, _answer: &mut Self::Answer, _window: &ListWindow) {}

    /// The same call for pages of so many rows at most; `None` if it has none.
    fn with_page_size(&self, _rows: u32) -> Option<Self> {
        None
    }

    /// Leaves out of a list the names that may not be shown. False: its rows have none.
    fn show(&self, _answer: &mut Self::Answer, _shows: &dyn Fn(&str) -> bool) -> bool {
        false
    }

    /// Adds a page to the answer, and says how many rows it has now.
    fn append(_answer: &mut Self::Answer, _page: Self::Answer) -> usize {
        0
    }
}

/// The folder in which the calls of a service lie.
fn folder_of(method: &str) -> &'static str {
    match method.split(['.', '/']).nth(3) {
        Some("TokenService") => "auth/token",
        Some("AuthService") => "auth",
        Some("LeaseService") => "sys/leases",
        Some("PolicyService") => "sys/policies",
        Some("QuotaService") => "sys/quotas",
        Some("MountService") => "sys/mounts",
        Some("WrappingService") => "sys/wrapping",
        _ => "sys",
    }
}

/// What a call does on this node, under way, and the answer to that; `None`: the answer of the plan stands.
pub type Effect<'a, A> = BoxFuture<'a, Result<Option<A>, Error>>;

/// On what a call acts, and for whom.
pub struct EffectContext<'a> {
    /// This node.
    pub instance: &'a Instance,
    /// Who asked.
    pub requester: Requester<'a>,
}

/// What a call is to write, and its answer once that is committed.
pub struct Planned<A> {
    /// The writes; there may be none.
    pub txn: Txn,
    /// The answer.
    pub answer: A,
}

impl<A> Planned<A> {
    /// An answer that writes nothing.
    pub fn answer(answer: A) -> Self {
        Self {
            txn: Txn::default(),
            answer,
        }
    }
}

/// How the answer to a list is given.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// All pages as one answer: one use of the token, and one state.
    pub all_pages: bool,
    /// What of the list is asked for, by its names. Of a single page: where a policy allows fewer names at
    /// once, it is shorter, and not refused.
    pub window: ListWindow,
}

/// The state that a call is judged by, and its caller.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// State, revocations, bounds and time.
    pub context: token::Context<'a>,
    /// Whose call it is.
    pub caller: &'a Caller,
    /// Until when the caller waits.
    pub deadline: Instant,
    /// What was asked outside of the state.
    pub answers: &'a Answers,
}

/// The state that a call without a token is judged by.
#[derive(Clone, Copy)]
pub struct UnauthenticatedScope<'a> {
    /// State, revocations, bounds and time.
    pub context: token::Context<'a>,
    /// The token that was shown, if one was. Nobody has looked at it.
    pub token: Option<&'a TokenId>,
    /// What was asked outside of the state.
    pub answers: &'a Answers,
}
