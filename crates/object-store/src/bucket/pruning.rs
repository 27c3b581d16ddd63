//! In a bucket with versioning, deletes the previous version after each commit and each renewal.
//!
//! A manifest or a lease is replaced many times per second. Each kept version costs its storage,
//! and MinIO rewrites all versions of a key at each write.
#![expect(clippy::disallowed_methods, reason = "this runs in real time, outside of the cores")]

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use object_store::aws::AmazonS3;
use object_store::client::{
    HttpClient, HttpConnector as _, HttpRequest, HttpRequestBody, ReqwestConnector,
};
use object_store::path::Path;
use object_store::signer::{SignedUrlOptions, Signer as _};
use object_store::{ClientOptions, ObjectStoreExt as _};
use parking_lot::Mutex;
use quorate_core::{Certainty as _, Instant, system};
use reqwest::Method;
use tokio::sync::{OnceCell, Semaphore};

use super::explain::{Answer, explain, proves_absence, root_cause};
use super::objects::Objects;
use super::probe;
use crate::Error;
use crate::driver::{self, Activity, Store};
use crate::request::{Condition, Request, Response};

/// A store that deletes the version which a conditional put has replaced.
pub(super) struct Pruning {
    objects: Objects,
    versions: Arc<Versions>,
}

/// Deletes single versions, for which `object_store` has no call.
pub(crate) struct Versions {
    store: AmazonS3,
    prefix: Path,
    options: ClientOptions,
    scratch_key: String,
    /// Set once the server is known to delete only the named version.
    client: OnceCell<HttpClient>,
    slots: Arc<Semaphore>,
    refusal: Mutex<Option<Refusal>>,
}

/// The last error that pauses the deletions.
struct Refusal {
    at: Instant,
    error: Error,
}

impl Pruning {
    pub(super) fn new(objects: Objects, versions: Versions) -> Self {
        Self { objects, versions: Arc::new(versions) }
    }

    async fn prune(&self, key: String, version: String) {
        let versions = Arc::clone(&self.versions);
        if key.starts_with(probe::DIRECTORY) {
            // The start waits, so that `problems` is complete when it returns.
            versions.delete(&key, &version).await;
        } else if let Ok(slot) = Arc::clone(&versions.slots).try_acquire_owned() {
            tokio::spawn(async move {
                versions.delete(&key, &version).await;
                drop(slot);
            });
        }
    }
}

impl Store for Pruning {
    fn call(&self, request: Request, activity: Activity) -> BoxFuture<'_, Result<Response, Error>> {
        let replaced = match &request {
            Request::Put { key, condition: Condition::IfVersion(version), .. } => {
                version.generation.clone().map(|id| (key.clone(), id))
            }
            _ => None,
        };

        let attempt = async move {
            let response = self.objects.call(request, activity).await?;
            if let (Response::Written(written), Some((key, id))) = (&response, replaced)
                && id != NULL_VERSION
                && written.generation.as_ref() != Some(&id)
            {
                self.prune(key, id).await;
            }
            Ok(response)
        };
        attempt.boxed()
    }

    fn problem(&self) -> Option<String> {
        let refusal = self.versions.refusal.lock();
        let error = &refusal.as_ref()?.error;
        Some(format!(
            "the bucket keeps a version for each commit and renewal, which costs storage and slows \
             MinIO down: allow s3:DeleteObjectVersion, or use a bucket without versioning and \
             Object Lock ({error})"
        ))
    }
}

impl Versions {
    pub(super) fn new(store: AmazonS3, prefix: Path, options: ClientOptions) -> Self {
        Self {
            store,
            prefix,
            options,
            scratch_key: probe::new_key(),
            client: OnceCell::new(),
            slots: Arc::new(Semaphore::new(DELETIONS_MAX)),
            refusal: Mutex::new(None),
        }
    }

    /// Tries once. A version that stays is left to the lifecycle rule.
    async fn delete(&self, key: &str, version: &str) {
        let is_paused = |refusal: &Refusal| system::now() < refusal.at + REFUSAL_PAUSE;
        if self.refusal.lock().as_ref().is_some_and(is_paused) {
            return;
        }

        let deletion = async {
            let client = self.client.get_or_try_init(|| self.check_server()).await?;
            self.send_delete(client, &self.path_of(key)?, version).await
        };
        let result = tokio::time::timeout(TIMEOUT, deletion).await;
        let result = result.unwrap_or_else(|_| Err(Error::unavailable("no answer to a deletion")));
        let Err(error) = result else {
            *self.refusal.lock() = None;
            return;
        };

        driver::warn(&error);
        // Each check writes two versions, so any failure of it causes a pause.
        if error.is_permanent() || !self.client.initialized() {
            *self.refusal.lock() = Some(Refusal { at: system::now(), error });
        }
    }

    /// A server that ignores the version in a request would delete the manifest itself. So this
    /// tests a deletion on a scratch object.
    async fn check_server(&self) -> Result<HttpClient, Error> {
        let client = ReqwestConnector::default().connect(&self.options).map_err(explain)?;
        let path = self.path_of(&self.scratch_key)?;
        let checked = self.check_deletion(&client, &path).await;
        if checked.is_err() {
            // The lifecycle rule expires only versions that are no longer current.
            _ = self.store.delete(&path).await;
        }
        checked.map(|()| client)
    }

    async fn check_deletion(&self, client: &HttpClient, path: &Path) -> Result<(), Error> {
        let first = self.store.put(path, "first".into()).await.map_err(explain)?;
        let second = self.store.put(path, "second".into()).await.map_err(explain)?;
        let Some((first, second)) = first.version.zip(second.version) else {
            return Err(Error::unavailable("versioning has been turned off"));
        };

        self.send_delete(client, path, &first).await?;
        match self.store.get(path).await {
            Ok(_) => self.send_delete(client, path, &second).await,
            Err(error) if proves_absence(&error) => {
                Err(Error::Unsupported { reason: "deletes more than the named version" })
            }
            Err(error) => Err(explain(error)),
        }
    }

    async fn send_delete(
        &self,
        client: &HttpClient,
        path: &Path,
        version: &str,
    ) -> Result<(), Error> {
        let options = SignedUrlOptions::new().with_query([("versionId", version)]);
        let signed = self.store.signed_url_opts(Method::DELETE, path, VALIDITY, &options).await;
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = Method::DELETE;
        *request.uri_mut() = signed.map_err(explain)?.as_str().parse().map_err(Error::invalid)?;

        let to_error = |error| Error::unavailable(root_cause(&error));
        let response = client.execute(request).await.map_err(to_error)?;
        let status = response.status();
        let body = response.into_body().bytes().await.map_err(to_error)?;
        if status.is_success() {
            return Ok(());
        }
        let answer = Answer::new(status.as_u16(), &String::from_utf8_lossy(&body));
        Err(answer.explain().expect("the answer has a status"))
    }

    fn path_of(&self, key: &str) -> Result<Path, Error> {
        let key = Path::parse(key).map_err(Error::invalid)?;
        Ok(self.prefix.parts().chain(key.parts()).collect())
    }
}

/// The id of an object that was written without versioning. A later write may get it again, and a
/// late deletion would then hit the current object.
const NULL_VERSION: &str = "null";

/// The concurrent deletions. Further versions stay, so that a slow store does not pile up tasks.
const DELETIONS_MAX: usize = 64;

/// After a refusal, one deletion in this time shows whether the right has been granted.
const REFUSAL_PAUSE: Duration = Duration::from_secs(60);

const TIMEOUT: Duration = Duration::from_secs(10);

/// The lifetime of a signed URL. S3 tolerates this difference of the clocks for other requests.
const VALIDITY: Duration = Duration::from_secs(15 * 60);
