//! Helpers for gRPC calls: stubs, deadlines and unreadable answers.

use std::time::Duration;

use tonic::Request;
use triumvir_transport::Link;
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::{Code, Failure, WireError, limits};

/// The stub of the `Transactions` service.
pub(crate) fn transactions(channel: Link) -> TransactionsClient<Link> {
    TransactionsClient::new(channel).max_decoding_message_size(limits::RESPONSE_BYTES_MAX)
}

/// A request with a timeout for the server.
pub(crate) fn timed<T>(message: T, time: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(time);
    request
}

/// The failure for an answer that is not valid. Whether the transaction was applied is unknown.
pub(crate) fn unreadable(error: &WireError) -> Failure {
    Failure::new(Code::Internal, format!("the answer is not valid: {error}"))
}
