// Runs oidc-provider on a free loopback port, and takes the commands of ../real.go on standard input.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import Provider from "oidc-provider";

const [seconds, audience, secret, callback] = process.argv.slice(2);
const lifetime = Number(seconds), roles = ["team"];
let keys = [], issued, serve;

const server = createServer((request, response) => serve(request, response));
await once(server.listen(0, "127.0.0.1"), "listening");
const issuer = `http://localhost:${server.address().port}`; // another site than a console on 127.0.0.1

const service = (id) => ({ client_id: id, client_secret: secret, grant_types: ["client_credentials"], redirect_uris: [], response_types: [] });

// The keys are a part of the configuration, and the first one signs.
function rotate() {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  keys = [{ ...privateKey.export({ format: "jwk" }), kid: randomUUID() }, ...keys.slice(0, 1)];
  const provider = new Provider(issuer, {
    jwks: { keys },
    cookies: { keys: [secret] },
    clients: [...["go", "franz", "java", "kcat"].map(service), { client_id: "console", client_secret: secret, redirect_uris: [callback] }],
    pkce: { required: () => true },
    claims: { openid: ["sub", "roles"] },
    conformIdTokenClaims: false,
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, roles }) }),
    extraTokenClaims: () => ({ roles }),
    ttl: { ClientCredentials: lifetime, IdToken: lifetime, AccessToken: lifetime, Interaction: 600, Session: 600, Grant: 600 },
    features: {
      clientCredentials: { enabled: true },
      resourceIndicators: {
        defaultResource: (_, client) => (client.clientId === "console" ? undefined : "urn:teralog"),
        getResourceServerInfo: () => ({ scope: "", audience, accessTokenFormat: "jwt" }),
      },
    },
  });
  const counts = (issued = {});
  provider.on("client_credentials.issued", ({ clientId }) => (counts[clientId] = (counts[clientId] ?? 0) + 1));
  provider.use(async (ctx, next) => {
    await next();
    ctx.set("Content-Security-Policy", "style-src 'unsafe-inline'; font-src 'none'"); // its forms would load a web font
  });
  serve = provider.callback();
}

rotate();
const commands = { issuer: () => issuer, rotate, issued: (id) => issued[id] ?? 0 };
for await (const line of createInterface({ input: process.stdin })) {
  const [name, argument] = line.split(" ");
  console.log("reply", commands[name](argument));
}
process.exit();
