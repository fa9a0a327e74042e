//! Makes a failed call name a rejected certificate. It explains more than the failures of nodes that are down.

use std::error::Error as _;

#[cfg(feature = "tls")]
pub(crate) use crate::tls::is_untrusted;
use crate::{Error, TransportError};

#[cfg(not(feature = "tls"))]
pub(crate) fn is_untrusted(_: &dyn std::error::Error) -> bool {
    false
}

/// The latest attempt of a call that failed because of a certificate.
#[derive(Default)]
pub(crate) struct RejectedCertificate(Option<Box<TransportError>>);

impl RejectedCertificate {
    pub(crate) fn record(&mut self, failure: TransportError) {
        if is_untrusted(&failure) {
            self.0 = Some(Box::new(failure));
        }
    }

    /// Makes the rejection the cause of the call's final error, unless a node has answered.
    pub(crate) fn explain(&mut self, error: Error) -> Error {
        match (error, self.0.take()) {
            (Error::Unreachable { attempts, executed, .. }, Some(last)) => {
                Error::Unreachable { attempts, executed, last: *last }
            }
            (error, _) => error,
        }
    }
}

/// The end of the message of [`Error::Unreachable`]. Many programs print an error without its sources.
pub(crate) fn reason(last: &TransportError) -> String {
    match std::iter::successors(last.source(), |&cause| cause.source()).last() {
        _ if !is_untrusted(last) => String::new(),
        Some(cause) => format!(": {last}: {cause}"),
        None => format!(": {last}"),
    }
}
