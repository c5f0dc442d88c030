use super::TestBroker;

impl TestBroker {
    /// Adds a PLAIN and SCRAM user or changes its password; see
    /// [`Builder::sasl`](crate::Builder::sasl). Existing connections stay open.
    pub fn set_user(&self, name: &str, password: &str) {
        let mut cluster = self.shared().cluster();
        let users = &mut cluster.credentials.users;
        users.insert(name.to_owned(), password.to_owned());
    }

    /// Accepts this OAUTHBEARER token.
    pub fn accept_token(&self, token: &str) {
        let mut cluster = self.shared().cluster();
        cluster.credentials.tokens.insert(token.to_owned());
    }

    /// Stops accepting this OAUTHBEARER token.
    #[doc(alias = "reject_token", alias = "revoke_token")]
    pub fn refuse_token(&self, token: &str) {
        self.shared().cluster().credentials.tokens.remove(token);
    }

    /// Acts as an impostor that accepts every PLAIN or SCRAM login without knowing its password.
    pub fn impersonate(&self) {
        self.shared().cluster().credentials.is_impostor = true;
    }
}
