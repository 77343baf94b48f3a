//! `corelog cluster-setup`: the files of a cluster, from its host names (docs/secure/SECURED_CLUSTER.md).
//!
//! It connects to nothing. Each command makes all its files in memory before it writes the first.

mod arguments;
mod authority;
mod client_properties;
mod cluster;
mod directory;
mod key_store;
mod membership;
mod node;
mod node_properties;
mod properties_text;
mod secrets;
mod steps;
#[cfg(test)]
mod tests;
mod user_files;

pub use arguments::SetupArguments;
pub(crate) use client_properties::{ADMIN, MECHANISM};
pub(crate) use membership::{
    ADMIN_SERVERS, admin_listeners, admin_properties, check_cluster_id, cluster_id, remove_node, roles,
};
pub(crate) use properties_text::PropertiesText;
pub(crate) use user_files::{NewPassword, UserFiles, UserFilesError};

use arguments::{AddNodeArguments, CertificateArguments, CreateArguments, SetupCommand};
use authority::Authority;
use client_properties::{ClientTrust, User};
use cluster::Cluster;
use corelog_base::TimestampMs;
use corelog_log_dirs::{random_uuid, scram};
use corelog_ring::{fs, process};
use directory::{
    ADMIN_CREDENTIAL, AUTHORITY, CA, CLIENT_LISTENER_STORE, Directory, File, INSTALL_SCRIPT, METRICS_TOKEN,
    NODE_CLIENT_PROPERTIES, NODE_STORE, SECRETS, SERVER_PROPERTIES, USERS, saved_files,
};
use key_store::{Certificates, KeyStore, certificates_pem, read_certificates};
use node::Node;
use std::collections::BTreeSet;
use std::path::Path;
use steps::Steps;

const SECRET_BYTES: usize = 24;

/// Runs a command, and returns what to print. Neither that nor an error holds a secret. Blocking.
pub fn run(arguments: &SetupArguments, now: TimestampMs) -> Result<String, String> {
    let absolute = fs::absolute(&arguments.dir);
    let is_text = absolute.to_str().is_some_and(|path| !path.contains(char::is_control));
    let dir = arguments.dir.to_str().filter(|_| is_text);
    let dir = dir.ok_or("The path of --dir must be UTF-8 without control characters")?;
    match &arguments.command {
        SetupCommand::Create(given) => create(dir, given, now),
        SetupCommand::AddNode(given) => add_node(dir, given, now),
        SetupCommand::RemoveNode { id } => remove_node(&arguments.dir, *id),
        SetupCommand::AddUser { name } => add_user(dir, name),
        SetupCommand::Renew(given) => renew(dir, given, now),
    }
}

fn create(dir: &str, given: &CreateArguments, now: TimestampMs) -> Result<String, String> {
    let path = fs::absolute(Path::new(dir));
    let cluster = Cluster::new(given, path.to_string_lossy().trim_end_matches('/'), random_uuid(), random_secret())?;
    let issuing = cluster.is_secured().then(|| Issuing::of_new_cluster(&cluster, given, now)).transpose()?;
    let client_trust = issuing.as_ref().and_then(|issuing| issuing.client_trust.as_deref());
    let admin = User { name: ADMIN, password: &random_secret() };
    let mut files = client_files(&cluster, &admin, ADMIN, client_trust, &path);
    let mut notes = BTreeSet::new();
    for node in &cluster.nodes {
        files.extend(node_files(&cluster, node, issuing.as_ref(), &mut notes)?);
    }
    let mut summary = format!("Wrote the files of cluster {} to {dir}.", cluster.id);
    if let Some(issuing) = &issuing {
        let credential = admin_credential(&admin);
        files.extend(cluster.controllers().map(|node| in_folder(node, ADMIN_CREDENTIAL, credential.clone())));
        files.push((AUTHORITY.into(), issuing.authority.store.pem()));
        files.extend(client_trust.map(|trusted| (CA.into(), certificates_pem(trusted))));
        files.extend(cluster.metrics_token.clone().map(|token| (METRICS_TOKEN.into(), token)));
        summary += &format!(
            " Keep that directory, and keep it secret:\nit has the certificate authority's key and the administrator's \
             password.\nThe nodes' certificates are valid until {}.",
            issuing.expiry().utc()
        );
    }
    let voters: Vec<_> = cluster.controllers().map(|node| (node, random_uuid())).collect();
    let steps = Steps { cluster: &cluster, dir };
    if let Some(script) = steps.install_script(&voters) {
        summary += &format!("\n`bash {} PACKAGE.deb` runs the steps below over ssh.", steps.here(INSTALL_SCRIPT));
        files.push((INSTALL_SCRIPT.into(), script));
    }
    let steps = steps.create(&voters);
    files.extend([("steps.txt".into(), format!("{steps}\n")), (".gitignore".into(), secrets::GITIGNORE.into())]);
    files.extend(saved_files(&cluster));
    Directory::create(&path)?.write(&files, &[])?;
    Ok(report(&summary, &cluster, notes, &steps))
}

fn add_node(dir: &str, given: &AddNodeArguments, now: TimestampMs) -> Result<String, String> {
    let (directory, mut cluster) = Directory::open(Path::new(dir))?;
    let node = cluster.add(&given.node, given.roles)?;
    let issuing = Issuing::of_cluster(&cluster, dir, &given.certificate, now)?;
    if cluster.has_supplied_certificates && node.is_broker() && given.certificate.certificates.is_none() {
        return Err("This cluster's brokers present your own certificates: give the new one with --certificates".into());
    }
    let mut notes = BTreeSet::new();
    let mut files = node_files(&cluster, &node, issuing.as_ref(), &mut notes)?;
    let steps = Steps { cluster: &cluster, dir }.add_node(&node);
    files.push((format!("steps-{}.txt", node.folder()), format!("{steps}\n")));
    directory.write(&files, &saved_files(&cluster))?;
    Ok(report(&format!("Wrote the files of node {} to {dir}.", node.id), &cluster, notes, &steps))
}

fn add_user(dir: &str, name: &str) -> Result<String, String> {
    client_properties::check_user_name(name)?;
    let path = fs::absolute(Path::new(dir));
    let (directory, cluster) = Directory::open(&path)?;
    if !cluster.is_secured() {
        return Err("This cluster was created with --plaintext, and has no users".into());
    }
    let (user, stem) = (User { name, password: &random_secret() }, format!("{USERS}/{name}"));
    let mut files = client_files(&cluster, &user, &stem, client_trust(&cluster, &path)?.as_deref(), &path);
    files.push((format!("{stem}.scram"), client_properties::credential(&user)));
    directory.write(&files, &[])?;
    let steps = Steps { cluster: &cluster, dir }.add_user(name);
    Ok(format!("Wrote {stem}.properties for Java and {stem}.kcat for librdkafka to {dir}.\n\n{steps}"))
}

fn renew(dir: &str, given: &CertificateArguments, now: TimestampMs) -> Result<String, String> {
    let (directory, cluster) = Directory::open(Path::new(dir))?;
    let issuing = Issuing::of_cluster(&cluster, dir, given, now)?;
    let issuing = issuing.ok_or("This cluster was created with --plaintext, and has no certificates")?;
    let files = cluster.nodes.iter().map(|node| issuing.key_stores(&cluster, node)).collect::<Result<Vec<_>, _>>()?;
    directory.write(&[], &files.concat())?;
    Ok(Steps { cluster: &cluster, dir }.renew(issuing.expiry()))
}

/// Where the nodes' certificates come from.
struct Issuing<'a> {
    authority: Authority,
    /// What clients trust; `None` for their system's authorities.
    client_trust: Option<Certificates>,
    given: &'a CertificateArguments,
    now: TimestampMs,
}

impl<'a> Issuing<'a> {
    fn of_new_cluster(cluster: &Cluster, given: &'a CreateArguments, now: TimestampMs) -> Result<Self, String> {
        let authority = match given.ca_certificate.clone().zip(given.ca_key.clone()) {
            Some((certificate, key)) => Authority::of(KeyStore::read(&[certificate, key])?)?,
            None => Authority::generate(cluster.id, now)?,
        };
        let client_trust = match &given.certificate.certificates {
            Some(supplied) => client_trust(cluster, supplied)?,
            None => Some(authority.store.chain.clone()),
        };
        Ok(Self { authority, client_trust, given: &given.certificate, now })
    }

    /// `None` for a cluster without TLS.
    fn of_cluster(
        cluster: &Cluster,
        dir: &str,
        given: &'a CertificateArguments,
        now: TimestampMs,
    ) -> Result<Option<Self>, String> {
        if given.certificates.is_some() && !cluster.has_supplied_certificates {
            return Err("This cluster was created without --certificates, so its clients would not trust them".into());
        }
        if !cluster.is_secured() {
            return Ok(None);
        }
        let authority = Authority::of(KeyStore::read(&[Path::new(dir).join(AUTHORITY)])?)?;
        Ok(Some(Self { authority, client_trust: client_trust(cluster, Path::new(dir))?, given, now }))
    }

    fn expiry(&self) -> TimestampMs {
        self.authority.expiry(self.given.days, self.now)
    }

    fn key_stores(&self, cluster: &Cluster, node: &Node) -> Result<Vec<File>, String> {
        let own = self.authority.issue(cluster.id, &cluster.certificate_names(node), self.given.days, self.now)?;
        let mut files = vec![in_folder(node, NODE_STORE, own.pem())];
        if let Some(dir) = self.given.certificates.as_ref().filter(|_| node.is_broker()) {
            let supplied = KeyStore::supplied(dir, &node.advertised, self.client_trust.clone(), self.now)?;
            files.push(in_folder(node, CLIENT_LISTENER_STORE, supplied.pem()));
        }
        Ok(files)
    }
}

/// The certificates in `dir` that clients trust. Those of a public authority need no file.
fn client_trust(cluster: &Cluster, dir: &Path) -> Result<Option<Certificates>, String> {
    let file = dir.join(CA);
    (!cluster.has_supplied_certificates || fs::exists(&file)).then(|| read_certificates(&file)).transpose()
}

fn node_files(
    cluster: &Cluster,
    node: &Node,
    issuing: Option<&Issuing>,
    warnings: &mut BTreeSet<String>,
) -> Result<Vec<File>, String> {
    let properties = node_properties::server(cluster, node)?;
    warnings.extend(properties.warnings);
    let mut files = vec![in_folder(node, SERVER_PROPERTIES, properties.text)];
    files.extend(properties.secrets.map(|secrets| in_folder(node, SECRETS, secrets)));
    if let Some(issuing) = issuing {
        files.extend(issuing.key_stores(cluster, node)?);
        // Not the authority's own issuers: others whom they have signed are no nodes.
        files.push(in_folder(node, CA, certificates_pem(&issuing.authority.store.chain[..1])));
        files.push(in_folder(node, NODE_CLIENT_PROPERTIES, node_properties::node_client(cluster, node)));
    }
    Ok(files)
}

fn client_files(
    cluster: &Cluster,
    user: &User,
    stem: &str,
    trusted: Option<&[rustls::pki_types::CertificateDer<'_>]>,
    dir: &Path,
) -> Vec<File> {
    let trust = trusted.map(|trusted| ClientTrust { pem: certificates_pem(trusted), file: dir.join(CA) });
    vec![
        (format!("{stem}.properties"), client_properties::java(cluster, user, trust.as_ref())),
        (format!("{stem}.kcat"), client_properties::librdkafka(cluster, user, trust.as_ref())),
    ]
}

/// For `storage format --add-scram-file`.
fn admin_credential(admin: &User) -> String {
    scram::argument(MECHANISM, ADMIN, admin.password, &random_uuid().0) + "\n"
}

fn in_folder(node: &Node, name: &str, content: String) -> File {
    (format!("{}/{name}", node.folder()), content)
}

fn report(summary: &str, cluster: &Cluster, warnings: BTreeSet<String>, steps: &str) -> String {
    let notes = steps::limits(cluster).into_iter().chain(warnings).map(|note| format!("Note: {note}"));
    let head: Vec<String> = [summary.to_owned()].into_iter().chain(notes).collect();
    format!("{}\n\n{steps}", head.join("\n"))
}

/// 192 bits in hexadecimal digits, which no file format or SASLprep changes.
fn random_secret() -> String {
    let mut bytes = [0; SECRET_BYTES];
    process::random_bytes(&mut bytes);
    bytes.map(|byte| format!("{byte:02x}")).concat()
}
