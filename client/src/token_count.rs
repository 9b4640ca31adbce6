//! Counts tokens, and finds how far a scan of all tokens has come.

use tenure_proto::v1;

use crate::{call::Client, error::Error};

impl Client {
    /// Returns a page of the counts of valid service tokens. Pass an empty `page_token` for the first
    /// page, and then each response's `next_page_token`. All pages add up to the exact counts. For an
    /// estimate, stop after any page and divide by [`scanned_share`].
    pub async fn count_tokens(&self, page_token: &str) -> Result<v1::CountTokensResponse, Error> {
        let request = v1::CountTokensRequest {
            page_token: page_token.to_owned(),
            include_child_namespaces: false,
        };
        self.invoke(request).await
    }

    /// Like [`Client::count_tokens`], and includes the descendant namespaces in which the token may
    /// count. The first page reports the others.
    pub async fn count_tokens_with_descendants(
        &self,
        page_token: &str,
    ) -> Result<v1::CountTokensResponse, Error> {
        let request = v1::CountTokensRequest {
            page_token: page_token.to_owned(),
            include_child_namespaces: true,
        };

        let page = self.invoke(request).await?;
        if !page.includes_child_namespaces {
            return Err(Error::protocol(
                "the server's response does not include the descendant namespaces",
            ));
        }

        Ok(page)
    }
}

/// Returns the share of all tokens, above 0 and up to 1, that the pages before `next_page_token`
/// cover. Returns `None` if it has an unknown format.
///
/// This applies to `CountTokens`, to `ListAccessors` without `ancestor`, and to `RevokeEntity`.
pub fn scanned_share(next_page_token: &str) -> Option<f64> {
    if next_page_token.is_empty() {
        return Some(1.0);
    }
    if next_page_token.len() != 64 {
        return None;
    }

    let position = u32::from_str_radix(next_page_token.get(..8)?, 16).ok()?;
    Some((f64::from(position) + 1.0) / (f64::from(u32::MAX) + 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_token_is_read_as_a_fraction() {
        for (page_token, expected) in [
            (String::new(), Some(1.0)),
            (format!("{:f<64}", "3"), Some(0.25)),
            ("0".repeat(64), Some(1.0 / 4_294_967_296.0)),
            ("3f".to_owned(), None),
            ("é".repeat(32), None),
        ] {
            assert_eq!(scanned_share(&page_token), expected, "{page_token}");
        }
    }
}
