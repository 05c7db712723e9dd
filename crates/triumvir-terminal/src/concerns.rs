//! What is wrong in a cluster that commits, as `triumvir cluster status` and the console say it.

use std::collections::BTreeMap;

use triumvir_client::StatusResponse;
use triumvir_wire::copies::CopiesView;
use triumvir_wire::v1::{Loss, RefusedCertificate};

use crate::view::{grouped, millis};

/// The callers that any replica refuses, each with its latest attempt.
#[must_use]
pub fn refused(answers: &[&StatusResponse]) -> Vec<RefusedCertificate> {
    let mut callers: BTreeMap<&str, &RefusedCertificate> = BTreeMap::new();
    for one in answers.iter().flat_map(|answer| &answer.refused) {
        let latest = callers.entry(&one.caller).or_insert(one);
        if one.ago_millis < latest.ago_millis {
            *latest = one;
        }
    }
    callers.into_values().cloned().collect()
}

/// Such as `the certificate of spiffe://shop/client/web has expired (refused 2 s ago)`.
#[must_use]
pub fn refused_text(refused: &RefusedCertificate) -> String {
    let why = match refused.expired {
        true => "has expired",
        false => "is not trusted",
    };
    let (caller, ago) = (&refused.caller, millis(refused.ago_millis));
    format!("the certificate of {caller} {why} (refused {ago} ago)")
}

/// Such as `orders may have lost 103 committed transactions`.
#[must_use]
pub fn loss_text(loss: &Loss) -> String {
    let what = match loss.count {
        0 => "committed transactions".to_owned(),
        1 => "1 committed transaction".to_owned(),
        count => format!("{} committed transactions", grouped(count)),
    };
    format!("{} may have lost {what}", loss.participant)
}

/// The command that acknowledges `loss`, for a shell.
#[must_use]
pub fn acknowledge_command(loss: &Loss) -> String {
    let name = &loss.participant;
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let name = match name.chars().all(is_plain) {
        true => name.clone(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    };
    format!("triumvir participant acknowledge {name} --because TEXT")
}

/// Whether applications prepare work themselves at a participant of this kind. The cluster knows nothing of that work.
#[must_use]
pub fn is_database(kind: &str) -> bool {
    matches!(kind, "postgres" | "mariadb")
}

/// The holders and standbys that a replica knows.
#[must_use]
pub fn copies(answer: Option<&StatusResponse>) -> Vec<CopiesView> {
    let copies = answer.into_iter().flat_map(|answer| &answer.copies);
    copies.cloned().map(Into::into).collect()
}

/// Each reason why copies cannot take over, after a text such as `the copies at a:7402, b:7402`.
#[must_use]
pub fn copy_troubles(copies: &CopiesView) -> Vec<(String, &str)> {
    let mut reasons: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for copy in &copies.troubles {
        reasons.entry(&copy.why).or_default().push(&copy.address);
    }
    let who = |addresses: &[&str]| match addresses {
        [one] => format!("the copy at {one}"),
        some => format!("the copies at {}", some.join(", ")),
    };
    let reasons = reasons.into_iter();
    reasons.map(|(why, some)| (who(&some), why)).collect()
}
