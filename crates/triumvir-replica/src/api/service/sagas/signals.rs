//! The two calls that signal a saga.

use tonic::Response;
use triumvir_protocol::sagas::{Binding, SagaRecord, Signal};
use triumvir_wire::{ApiError, ids, sagas, v1};

use super::{Described, action, draw_id, forward, is_operator, permitted};
use crate::api::service::Service;
use crate::api::service::checked::check_not_ahead;
use crate::api::service::forward::{Call, Leader};
use crate::state::sagas::Change;

impl Service {
    pub(crate) async fn signal_saga(
        &self,
        call: Call,
        mut request: v1::SignalSagaRequest,
    ) -> Described {
        draw_id(&mut request.id);
        let v1::SignalSagaRequest {
            name,
            signal,
            value,
            id,
        } = request.clone();
        let sent = v1::SendSignalRequest {
            name,
            signal,
            value,
            id,
            ..Default::default()
        };
        let change = self.check_signal(&call, &sent)?;
        self.change(call, change, forward!(signal, request.clone()))
            .await
    }

    pub(crate) async fn send_signal(
        &self,
        call: Call,
        mut request: v1::SendSignalRequest,
    ) -> Described {
        draw_id(&mut request.id);
        let change = self.check_signal(&call, &request)?;
        self.change(call, change, forward!(send, request.clone()))
            .await
    }

    fn check_signal(
        &self,
        call: &Call,
        request: &v1::SendSignalRequest,
    ) -> Result<Change, ApiError> {
        let name = permitted(call, &request.name)?;
        let wait = sagas::word("a signal's name", &request.signal)?;
        let txn = ids::client_txn("txn", &request.txn)?;
        if let Some(txn) = txn {
            check_not_ahead(txn, &self.shared.config, &self.shared.clock)?;
        }
        let audit =
            is_operator(call).then(|| action(call, format!("signal {wait} to saga {name}")));
        let start = request
            .start
            .as_deref()
            .map(|input| sagas::value("input", input));
        let signal = Signal {
            start: None,
            id: sagas::signal_id(&wait, &request.id)?,
            name: wait,
            value: sagas::value("value", &request.value)?,
            txn: txn.map(|txn| Binding {
                txn,
                committed: false,
            }),
        };
        let record = SagaRecord::Send {
            name: name.clone(),
            signal,
            start: start.transpose()?,
        };
        let trace = request.start.as_ref().map_or("", |_| &request.traceparent);
        Ok(Change::new(name, record, audit).traced(trace))
    }
}
