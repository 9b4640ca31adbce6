//! The ways to name something that a renewer renews.

use std::{borrow::Cow, rc::Rc, sync::Arc};

use super::event::Renewable;

/// Names a token or a lease for [`Renewer::forget`](super::Renewer::forget): a [`Renewable`], or a
/// string that holds a lease ID.
pub trait RenewableKey {
    /// Returns the token or lease that this value names.
    fn to_renewable(&self) -> Renewable;
}

impl RenewableKey for Renewable {
    fn to_renewable(&self) -> Renewable {
        self.clone()
    }
}

impl RenewableKey for str {
    fn to_renewable(&self) -> Renewable {
        Renewable::Lease(self.to_owned())
    }
}

impl RenewableKey for String {
    fn to_renewable(&self) -> Renewable {
        self.as_str().to_renewable()
    }
}

impl<T: RenewableKey + ToOwned + ?Sized> RenewableKey for Cow<'_, T> {
    fn to_renewable(&self) -> Renewable {
        (**self).to_renewable()
    }
}

/// A generic parameter gets no deref coercion, so the common pointers implement the trait.
macro_rules! forward_to_pointee {
    ($($pointer:ty),*) => {$(
        impl<T: RenewableKey + ?Sized> RenewableKey for $pointer {
            fn to_renewable(&self) -> Renewable {
                (**self).to_renewable()
            }
        }
    )*};
}

forward_to_pointee!(&T, &mut T, Box<T>, Rc<T>, Arc<T>);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_names_a_lease() {
        let lease = Renewable::Lease("a/1".to_owned());
        assert_eq!("a/1".to_renewable(), lease);
        assert_eq!(Box::new("a/1".to_owned()).to_renewable(), lease);
        assert_eq!(Arc::new(Renewable::Token).to_renewable(), Renewable::Token);
    }
}
