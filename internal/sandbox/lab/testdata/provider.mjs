// Configures oidc-provider for TestSingleSignOnBehindNginx. Its built-in login form accepts any password.
// Usage: node provider.mjs MODULE PORT REDIRECT_URI CLIENT_SECRET
const [module, port, redirect, secret] = process.argv.slice(2);
const { Provider } = await import(module);

const groups = { admin: ["staff", "ha-admins"], oncall: ["staff", "oncall"], reader: ["staff"] };

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [{ client_id: "hanode", client_secret: secret, redirect_uris: [redirect] }],
  claims: { openid: ["sub"], email: ["email", "email_verified"], profile: ["name"], groups: ["groups"] },
  pkce: { required: () => true },
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, email: `${id}@example.org`, email_verified: true, groups: groups[id] ?? [] }),
  }),
});

// The login form would load a font from the internet.
provider.use(async (ctx, next) => {
  await next();
  ctx.set("Content-Security-Policy", "default-src 'self' 'unsafe-inline'");
});
provider.listen(Number(port), "127.0.0.1");
