//! Token creations: a request creates at most one token, however often it is repeated, and none if it
//! failed as "not applied".

use std::collections::BTreeMap;

use super::{Effect, Violation};

/// The strongest outcome of any attempt of each request, by the request's number.
#[derive(Default)]
pub struct Creations(BTreeMap<u64, Effect>);

impl Creations {
    pub fn attempted(&mut self, request: u64, effect: Effect) {
        let strongest = self.0.entry(request).or_insert(effect);
        *strongest = effect.max(*strongest);
    }

    /// Checks the existing tokens, each given by the number of the request that created it.
    pub fn check_list(&self, mut tokens: Vec<u64>) -> Result<(), Violation> {
        tokens.sort_unstable();
        if let Some([request, _]) = tokens.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("request {request} created two tokens"));
        }
        let is_impossible = |request: &&u64| self.0.get(request) <= Some(&Effect::NotApplied);
        match tokens.iter().find(is_impossible) {
            Some(request) => Err(format!(
                "request {request} created a token, but was reported as not applied"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_token_needs_a_request_of_its_own() {
        let mut model = Creations::default();
        model.attempted(1, Effect::Unknown);
        model.attempted(1, Effect::NotApplied);
        model.attempted(2, Effect::NotApplied);
        assert_eq!(model.check_list(vec![1]), Ok(()));
        for tokens in [vec![1, 1], vec![2], vec![3]] {
            assert!(model.check_list(tokens).is_err());
        }
    }
}
