//! Calls in JSON below `/v3/`, which are translated to protobuf and back.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hyper::body::{Frame, Incoming};
use hyper::{Request, StatusCode};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions,
};
use serde_json::json;
use tonic::{Code, Status};

use super::connection::Caller;
use super::method::{Answer, Answers, Messages, Method};
use super::requests::Requests;
use super::{JSON, Response, streamed, whole};
use crate::errors::{Result, unsupported};
use crate::methods::ROUTES;

pub(super) async fn respond(caller: Caller, request: Request<Incoming>) -> Response {
    call(caller, request).await.unwrap_or_else(|status| {
        // Patroni 3.0 reads the field `error`, which etcd 3.4 has.
        let message = status.message();
        let error =
            json!({ "code": i32::from(status.code()), "error": message, "message": message });
        whole(http_status(&status), JSON, error.to_string())
    })
}

pub(super) fn to_protobuf(descriptor: &MessageDescriptor, json: &[u8]) -> Result<Bytes> {
    let mut parser = serde_json::Deserializer::from_slice(json);
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    match DynamicMessage::deserialize_with_options(descriptor.clone(), &mut parser, &options) {
        Ok(message) => Ok(message.encode_to_vec().into()),
        // The text of the parser may quote a value.
        Err(error) => Err(Status::invalid_argument(format!(
            "mini-etcd: invalid {} at line {}, column {}: bytes are base64, and enums are names",
            descriptor.name(),
            error.line(),
            error.column(),
        ))),
    }
}

async fn call(caller: Caller, request: Request<Incoming>) -> Result<Response> {
    let (head, body) = request.into_parts();
    let method = find(head.uri.path())?;
    if head.method != hyper::Method::POST {
        return Err(Status::unimplemented("Method Not Allowed"));
    }
    let requests = Requests::new(Arc::clone(&caller), body, Some(descriptor(&method.request)));
    match method.call(requests, head.headers.get("grpc-metadata-hasleader")).await? {
        Answers::One(answer) => {
            let json = caller.encode(answer.bytes(), move || to_json(method, &answer)).await?;
            Ok(whole(StatusCode::OK, JSON, json))
        }
        Answers::Many(answers) => respond_with_lines(caller, method, answers).await,
    }
}

fn find(path: &str) -> Result<&'static Method> {
    let path = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/")).unwrap_or("");
    // Leases also have older paths, below `kv/`.
    let path = path.strip_prefix("kv/").filter(|rest| rest.starts_with("lease/")).unwrap_or(path);
    match ROUTES.iter().find(|route| route.json_path == path) {
        Some(route) => Ok(&route.method),
        None if path.starts_with("auth/") => Err(unsupported("users and roles")),
        None => Err(Status::not_found("Not Found")),
    }
}

/// Sends each answer as a line in a chunk of its own. An error is the last line.
async fn respond_with_lines(
    caller: Caller,
    method: &'static Method,
    mut answers: Messages<Answer>,
) -> Result<Response> {
    // An early error needs its HTTP status. With 200, Patroni would take its lease for expired.
    let Some(first) = answers.try_next().await? else { return Ok(whole(StatusCode::OK, JSON, "")) };
    let lines = stream::iter([Ok(first)]).chain(answers).and_then(move |answer| {
        let caller = Arc::clone(&caller);
        let bytes = answer.bytes();
        let line = move || [b"{\"result\":", &to_json(method, &answer)[..], b"}\n"].concat();
        async move { caller.encode(bytes, line).await }
    });
    let frames = stream::unfold(Some(lines.boxed()), |lines| async {
        let mut lines = lines?;
        Some(match lines.next().await? {
            Ok(line) => (Frame::data(line), Some(lines)),
            Err(status) => (Frame::data(error_line(&status)), None),
        })
    });
    Ok(streamed(JSON, frames))
}

fn to_json(method: &Method, answer: &Answer) -> Vec<u8> {
    let mut protobuf = Vec::with_capacity(answer.bytes());
    answer.append_to(&mut protobuf);
    let message = DynamicMessage::decode(descriptor(&method.response), Bytes::from(protobuf));
    let message = message.expect("the answer has the type of its method");
    let mut json = serde_json::Serializer::new(Vec::new());
    let options = SerializeOptions::new().use_proto_field_name(true);
    message.serialize_with_options(&mut json, &options).expect("a vector grows as needed");
    json.into_inner()
}

/// The builds of etcd name the code differently, so the line has both names.
fn error_line(status: &Status) -> Bytes {
    let code = i32::from(status.code());
    let http_code = http_status(status).as_u16();
    let message = status.message();
    let error =
        json!({ "code": code, "grpc_code": code, "http_code": http_code, "message": message });
    format!("{}\n", json!({ "error": error })).into()
}

fn http_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

fn descriptor(name: &str) -> MessageDescriptor {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        let descriptors: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors"));
        DescriptorPool::decode(descriptors).expect("the build has written them")
    });
    POOL.get_message_by_name(name).expect("the messages were generated from the descriptors")
}
