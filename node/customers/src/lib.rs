//! A hoster's customers: their register, the sign-up page, the provisioning API and mail.
