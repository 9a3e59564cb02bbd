//! The sessions of users who have logged in. They live in the memory of one node.

use std::collections::HashMap;
use std::time::Duration;

use crate::backend::Account;
use crate::limits::Limits;

/// The secret that identifies a session.
pub(crate) type Token = [u8; 32];

/// The open sessions, each with its expiry.
pub(crate) struct Sessions {
    limits: Limits,
    open: HashMap<Token, (Account, Duration)>,
}

impl Sessions {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, open: HashMap::new() }
    }

    pub(crate) fn open(&mut self, token: Token, account: Account, now: Duration) {
        self.open.retain(|_, (_, expiry)| *expiry > now);
        if self.open.len() >= self.limits.sessions_max {
            self.evict();
        }
        self.open.insert(token, (account, now + self.limits.session_ttl));
    }

    /// Ends the oldest session of the user who has the most, so that nobody can log others out.
    fn evict(&mut self) {
        let mut counts = HashMap::<&str, usize>::new();
        self.open.values().for_each(|(account, _)| *counts.entry(&account.user).or_default() += 1);
        let victim = self.open.iter().max_by_key(|(_, (account, expiry))| {
            (counts.get(account.user.as_str()), std::cmp::Reverse(*expiry))
        });
        if let Some(token) = victim.map(|(token, _)| *token) {
            self.open.remove(&token);
        }
    }

    pub(crate) fn find(&self, token: &Token, now: Duration) -> Option<Account> {
        self.open.get(token).filter(|(_, expiry)| *expiry > now).map(|(it, _)| it.clone())
    }

    pub(crate) fn close(&mut self, token: &Token) {
        self.open.remove(token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_logins_ends_only_the_sessions_of_its_own_user() {
        let limits = Limits { sessions_max: 3, ..Limits::default() };
        let mut sessions = Sessions::new(limits);
        for (at, user) in (0..).zip(["ann", "bot", "bot", "bot", "bot"]) {
            let account =
                Account { user: user.to_owned(), credential: [0; 32], certificates: Vec::new() };
            sessions.open([at; 32], account, Duration::from_secs(at.into()));
        }
        let open = |now| (0..5).filter(|at| sessions.find(&[*at; 32], now).is_some()).collect();
        let (early, late): (Vec<u8>, Vec<u8>) = (open(Duration::ZERO), open(limits.session_ttl));
        assert_eq!((early, late), (vec![0, 3, 4], vec![3, 4]));
    }
}
