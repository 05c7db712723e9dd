//! Refuses unknown `TRIUMVIR_…` environment variables, so that a misspelt setting is not ignored.

use clap::Command;

use crate::failure::Failure;

const PREFIX: &str = "TRIUMVIR_";

/// The client packages read these, and an application often shares its environment with a local cluster.
const OF_PACKAGES: [&str; 2] = ["TRIUMVIR_CREDENTIALS", "TRIUMVIR_BIN"];

/// Refuses the first variable that no command reads.
///
/// # Errors
///
/// There is such a variable. The error suggests similar ones that exist.
pub(crate) fn refuse_unknown_variables(
    command: &Command,
    names: impl IntoIterator<Item = String>,
) -> Result<(), Failure> {
    let mut known = Vec::new();
    collect(command, &mut known);
    let unknown = names
        .into_iter()
        .filter(|name| !name.starts_with(super::databases::PREFIX))
        .filter(|name| !OF_PACKAGES.contains(&name.as_str()))
        .find(|name| name.starts_with(PREFIX) && !is_service_link(name) && !known.contains(name));
    match unknown {
        None => Ok(()),
        Some(name) => {
            let wanted = name.trim_start_matches(PREFIX);
            let words: Vec<_> = wanted.split('_').collect();
            let is_similar = |known: &&String| known.split('_').any(|word| words.contains(&word));
            let near: Vec<_> = known
                .iter()
                .filter(is_similar)
                .map(String::as_str)
                .collect();
            let failure = Failure::usage(format!("unknown environment variable {name}"));
            Err(if near.is_empty() {
                failure.next("remove it; --help lists the variables")
            } else {
                failure.next(format!(
                    "remove it, or correct it. Similar variables: {}",
                    near.join(", ")
                ))
            })
        }
    }
}

fn collect(command: &Command, known: &mut Vec<String>) {
    let names = command
        .get_arguments()
        .filter_map(|argument| argument.get_env());
    for name in names.filter_map(|name| name.to_str()) {
        if !known.iter().any(|known| known == name) {
            known.push(name.to_owned());
        }
    }
    for command in command.get_subcommands() {
        collect(command, known);
    }
}

/// Whether Kubernetes has set the variable. If the name of a service begins with `triumvir`,
/// Kubernetes sets such variables in every container of the namespace.
pub(super) fn is_service_link(name: &str) -> bool {
    ["_SERVICE_HOST", "_SERVICE_PORT"]
        .iter()
        .any(|word| name.contains(word))
        || name.ends_with("_PORT")
        || ["_TCP", "_UDP"].iter().any(|word| name.contains(word)) && name.contains("_PORT_")
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    fn check(names: &[&str]) -> Result<(), Failure> {
        let inner = Command::new("kv").arg(Arg::new("n").env("TRIUMVIR_NAME"));
        let command = Command::new("t")
            .arg(Arg::new("l").env("TRIUMVIR_LOG"))
            .subcommand(inner);
        refuse_unknown_variables(&command, names.iter().map(ToString::to_string))
    }

    #[test]
    fn variables_of_every_command_are_known() {
        assert_eq!(check(&["TRIUMVIR_LOG", "TRIUMVIR_NAME", "HOME"]), Ok(()));
    }

    #[test]
    fn variables_of_the_client_packages_are_accepted() {
        assert_eq!(check(&["TRIUMVIR_CREDENTIALS", "TRIUMVIR_BIN"]), Ok(()));
    }

    #[test]
    fn a_misspelt_variable_is_refused_with_its_name() {
        let failure = check(&["TRIUMVIR_LOG_LEVEL"]).unwrap_err();
        assert!(failure.message.contains("TRIUMVIR_LOG_LEVEL"));
        assert!(failure.next.unwrap().contains("TRIUMVIR_LOG"));
    }

    #[test]
    fn variables_of_kubernetes_are_accepted() {
        let links = [
            "TRIUMVIR_SERVICE_HOST",
            "TRIUMVIR_SERVICE_PORT_GRPC",
            "TRIUMVIR_PORT",
            "TRIUMVIR_0_PORT_7401_TCP_ADDR",
        ];
        assert_eq!(check(&links), Ok(()));
    }
}
