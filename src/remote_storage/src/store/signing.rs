//! The hashes that sign a request to S3. The library's own would hash a whole part without a yield.

use crate::yielding::in_steps;
use aws_lc_rs::{digest, hmac};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};

#[derive(Debug)]
pub(super) struct Hashes;

/// A hash context, and its result once it is finished.
struct Running<Context>(Context, Vec<u8>);

fn unsupported(algorithm: impl std::fmt::Debug) -> Error {
    Error::NotSupported { source: format!("the algorithm {algorithm:?}").into() }
}

impl CryptoProvider for Hashes {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        match algorithm {
            DigestAlgorithm::Sha256 => Ok(Box::new(Running(digest::Context::new(&digest::SHA256), Vec::new()))),
            other => Err(unsupported(other)),
        }
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        match algorithm {
            DigestAlgorithm::Sha256 => {
                Ok(Box::new(Running(hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret)), Vec::new())))
            }
            other => Err(unsupported(other)),
        }
    }

    /// Only Google Cloud Storage signs with a private key.
    fn sign(&self, algorithm: SigningAlgorithm, _pem: &[u8]) -> Result<Box<dyn Signer>> {
        Err(unsupported(algorithm))
    }
}

impl DigestContext for Running<digest::Context> {
    fn update(&mut self, data: &[u8]) {
        in_steps(data).for_each(|step| self.0.update(step));
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.1 = self.0.clone().finish().as_ref().to_vec();
        Ok(&self.1)
    }
}

impl HmacContext for Running<hmac::Context> {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.1 = self.0.clone().sign().as_ref().to_vec();
        Ok(&self.1)
    }
}
