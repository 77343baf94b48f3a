//! The name and password of PLAIN and SCRAM.

use super::scram::SaltedPassword;
use crate::jaas::LoginModule;
use corelog_config::SecuritySettings;
use std::sync::Arc;
use zeroize::Zeroizing;

pub struct Password {
    pub name: String,
    pub password: Zeroizing<String>,
    /// The name is a delegation token's id and the password its HMAC.
    pub is_token: bool,
    pub salted: Arc<SaltedPassword>,
}

impl Password {
    /// A `sasl.jaas.config` that Java would refuse, for its class or a missing semicolon, still works if it has the two
    /// options: existing client files of corelog's tools rely on that.
    pub(crate) fn load(settings: &SecuritySettings, module: Result<LoginModule, String>) -> Result<Self, String> {
        let option = |name: &str| match &module {
            Ok(module) => {
                module.option(name).map(str::to_owned).ok_or(format!("sasl.jaas.config has no {name} option"))
            }
            Err(why) => settings.text("sasl.jaas.config").and_then(|line| find_option(line, name)).ok_or(why.clone()),
        };
        let is_token = option("tokenauth").is_ok_and(|value| value.eq_ignore_ascii_case("true"));
        Ok(Self { name: option("username")?, password: option("password")?.into(), is_token, salted: Arc::default() })
    }
}

/// `name="value"` or `name=value` anywhere in the line.
fn find_option(line: &str, name: &str) -> Option<String> {
    let (_, rest) = line.split_once(&format!(" {name}="))?;
    let Some(quoted) = rest.strip_prefix('"') else { return rest.split([' ', ';']).next().map(str::to_owned) };
    let (mut value, mut chars) = (String::with_capacity(quoted.len()), quoted.chars());
    loop {
        match chars.next()? {
            '"' => return Some(value),
            '\\' => value.push(chars.next()?),
            c => value.push(c),
        }
    }
}
