package oidc

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/wire"
)

func encode[T string | []byte](b T) string { return base64.RawURLEncoding.EncodeToString([]byte(b)) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A signer is a private key with its JWK.
type signer struct {
	key
	sign func(a algorithm, message []byte) []byte
}

func hashOf(a algorithm, message []byte) []byte {
	h := max(a.hash, crypto.SHA256).New()
	h.Write(message)
	return h.Sum(nil)
}

func rsaSigner(bits int) signer {
	private := must(rsa.GenerateKey(rand.Reader, bits))
	return signer{key{Type: "RSA", N: encode(private.N.Bytes()), E: "AQAB"}, func(a algorithm, message []byte) []byte {
		if a.pss {
			return must(rsa.SignPSS(rand.Reader, private, a.hash, hashOf(a, message), &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}))
		}
		return must(rsa.SignPKCS1v15(nil, private, max(a.hash, crypto.SHA256), hashOf(a, message)))
	}}
}

func ecSigner(curve string) signer {
	private := must(ecdsa.GenerateKey(curves[curve], rand.Reader))
	point := must(private.PublicKey.Bytes())[1:]
	n := len(point) / 2
	return signer{key{Type: "EC", Curve: curve, X: encode(point[:n]), Y: encode(point[n:])}, func(a algorithm, message []byte) []byte {
		r, s, _ := ecdsa.Sign(rand.Reader, private, hashOf(a, message))
		return append(r.FillBytes(make([]byte, n)), s.FillBytes(make([]byte, n))...)
	}}
}

func edSigner() signer {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	public := key{Type: "OKP", Curve: "Ed25519", X: encode([]byte(private.Public().(ed25519.PublicKey)))}
	return signer{public, func(_ algorithm, message []byte) []byte { return ed25519.Sign(private, message) }}
}

func (s signer) token(alg, claims string) string {
	signed := encode(`{"alg":"`+alg+`"}`) + "." + encode(claims)
	return signed + "." + encode(s.sign(algorithms[alg], []byte(signed)))
}

func setOf(keys ...key) (keySet, error) { return parseKeySet(keySet{keys}.encode()) }

func TestAnAlgorithmNeedsItsKindOfKey(t *testing.T) {
	for _, s := range []signer{rsaSigner(2048), ecSigner("P-256"), ecSigner("P-384"), ecSigner("P-521"), edSigner()} {
		set := must(setOf(s.key))
		for name, a := range algorithms {
			parsed := must(parseToken(s.token(name, "{}")))
			if got, want := set.signed(parsed), a.curve == s.Curve; got != want {
				t.Errorf("%s with a key of type %s %s: got %t, want %t", name, s.Type, s.Curve, got, want)
			}
			if parsed.signed += "x"; set.signed(parsed) {
				t.Errorf("%s accepts another message", name)
			}
		}
	}
}

// The key and the signature are those of RFC 8037, appendix A, and the set has its stored form.
func TestStoredKeySet(t *testing.T) {
	const stored = `{"keys":[{"kty":"OKP","kid":"a","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`
	signature, _ := decode("hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg")
	example := &token{algorithm: "EdDSA", signed: "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc", signature: signature}
	if set := must(parseKeySet([]byte(stored))); !set.signed(example) || string(set.encode()) != stored {
		t.Errorf("the set %s does not verify the example, or has changed", set.encode())
	}
}

func TestUnusableKeys(t *testing.T) {
	good := rsaSigner(2048)
	f := func(change func(*key)) {
		t.Helper()
		k := good.key
		change(&k)
		if set, _ := setOf(k, edSigner().key); len(set.Keys) == 0 || set.signed(must(parseToken(good.token("RS256", "{}")))) {
			t.Errorf("%+v verifies a token, or hides the other key", k)
		}
	}

	f(func(k *key) { k.Use = "enc" })
	f(func(k *key) { k.Ops = []string{"encrypt"} })
	f(func(k *key) { k.Algorithm = "PS256" })
	f(func(k *key) { k.Algorithm = "RSA-OAEP" })
	f(func(k *key) { k.Type = "oct" })
	if _, err := setOf(rsaSigner(1024).key); err == nil {
		t.Error("a set with only a short key is accepted")
	}
}

var testRules = Rules{Issuer: "i", Audience: "a", UserClaim: "sub", RolesClaim: "roles"}

const validClaims = `{"iss":"i","aud":"a","sub":"u","exp":1001`

func TestClaims(t *testing.T) {
	rules := testRules
	f := func(more, want string) {
		t.Helper()
		claims, _ := decodeObject(encode(validClaims + more + "}"))
		if l, err := rules.check(claims, 1000_000); !strings.Contains(fmt.Sprint(l, err), want) {
			t.Errorf("%s: got %v, %v; want %q", more, l, err, want)
		}
	}

	f(``, "{u [] 1001000} <nil>")
	f(`,"aud":["b","a"],"roles":["y","x","y","é","*",""]`, "{u [x y é] 1001000} <nil>")
	f(`,"roles":["x","e\u0301"]`, "{u [* x] ")
	f(`,"typ":"ID"`, "{u [*] ")
	f(`,"typ":"ID","roles":[]`, "{u [] ")
	f(`,"roles":"on call","exp":1e300`, "{u [on call] 7000000000000} <nil>")
	f(`,"exp":1000`, "expired")
	f(`,"exp":"2000"`, "needs an expiry")
	f(`,"exp":1,"EXP":2000`, "expired")
	f(`,"nbf":1060`, "<nil>")
	f(`,"nbf":1061`, "not valid before")
	f(`,"aud":"a b"`, "audience")
	f(`,"aud":null`, "audience")
	f(`,"sub":"u\u0000admin"`, "user name")
	f(`,"sub":"@broker"`, "user name")
	f(`,"cnf":{"jkt":"x"}`, "bound to a key")
	f(`,"roles":[{"name":"x"}]`, "list of strings")
	f(`,"roles":{"x":1}`, "list of strings")
	f(`,"_claim_names":{"roles":"src1"}`, "left the claim")
	var many []string
	for i := range 340 {
		many = append(many, fmt.Sprintf("%036d", i))
	}
	f(`,"roles":`+string(must(json.Marshal(many))), "exceed")

	rules.AudienceClaim, rules.Audience = "client_id", "one, two"
	f(`,"aud":null,"client_id":"two"`, "<nil>")
	f(`,"aud":"two","client_id":"three"`, "audience")
	f(`,"client_id":""`, "audience")
	rules.AudienceClaim = "scope"
	f(`,"scope":"x one"`, "<nil>")
	rules = testRules
	rules.RolesClaim = "groups"
	f(`,"hasgroups":true`, "left the claim")

	rules.RolesClaim = "https://x.example/a.roles"
	f(`,"https://x.example/a":{"roles":["x"]}`, "{u [x] ")
	rules.RolesClaim = "scope"
	f(`,"scope":"y x"`, "{u [x y] ")
	rules.UserClaim = "email"
	f(`,"email":"u@x.example"`, "<nil>")
	f(`,"email":"u@x.example","email_verified":false`, "not verified")
}

// FuzzToken takes its input both as a whole token and as the claims of a genuine one.
func TestAccessTokenWithoutRoles(t *testing.T) {
	rules := testRules
	f := func(more string, unknown bool) {
		t.Helper()
		claims, _ := decodeObject(encode(validClaims + more + "}"))
		if l, err := rules.check(claims, 1000_000); err != nil || slices.Contains(l.Roles, acl.UnknownRoles) != unknown {
			t.Errorf("%s: got %v, %v; want unknown roles: %t", more, l, err, unknown)
		}
	}

	f(`,"sid":"s"`, true) // Keycloak
	f(`,"sid":"s","roles":[]`, false)
	f(`,"sid":"s","preferred_username":"service-account-shop"`, false)
	f(`,"sid":"s","clientHost":"h"`, false)
	f(`,"scope":"openid","azp":"shop"`, false)
	f(`,"oid":"o","scp":"read"`, true) // Entra ID
	f(`,"oid":"o"`, false)
	f(`,"cid":"c","scp":["read"],"uid":"1"`, true) // Okta
	f(`,"cid":"u","scp":["read"]`, false)
	f(`,"token_use":"access","auth_time":1,"username":"ann"`, true) // Cognito
	f(`,"token_use":"access","auth_time":1`, false)
	f(`,"sid":"s","client_id":"u"`, false) // RFC 9068
	rules.Prefix = ServicePrefix
	f(`,"sid":"s"`, false)
}

func FuzzToken(f *testing.F) {
	s := edSigner()
	set, genuine := must(setOf(s.key)), s.token("EdDSA", validClaims+"}")
	for _, seed := range []string{genuine, genuine + "\n", genuine + ".", encode(`{"alg":"none"}`) + ".e30.", validClaims + `,"roles":["x","y"]}`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if parsed, err := parseToken(text); (err == nil && set.signed(parsed)) != (text == genuine) {
			t.Fatalf("%q: wrong verdict, with %v", text, err)
		}
		claims, _ := decodeObject(encode(text))
		l, err := testRules.check(claims, 1000_000)
		invalid := func(role string) bool {
			return role != acl.UnknownRoles && wire.CheckPrincipal(wire.RolePrefix+role) != nil
		}
		if err == nil && (l.Expires <= 1000_000 || wire.CheckPrincipal(l.User) != nil || slices.ContainsFunc(l.Roles, invalid)) {
			t.Fatalf("%q gives %+v", text, l)
		}
	})
}

// FuzzProviderDocuments takes its input both as a key set and as a discovery document.
func FuzzProviderDocuments(f *testing.F) {
	const issuer = "https://id.example"
	f.Add(keySet{[]key{edSigner().key, ecSigner("P-256").key, {Type: "RSA", N: strings.Repeat("_", 344), E: "AQAB"}}}.encode())
	f.Add([]byte(`{"issuer":"https://id.example","jwks_uri":"https://keys.example/k"}`))
	f.Add([]byte(`{"issuer":"https://id.example","jwks_uri":"http://127.0.0.1/k"}`))
	f.Add([]byte(`{"issuer":"https://other.example","jwks_uri":"https://keys.example/k"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if e, err := parseDiscovery(text, issuer); err == nil && (e.Issuer != issuer || !strings.HasPrefix(e.Keys, "https://") || oauth.CheckURL(e.Keys) != nil) {
			t.Fatalf("%q gives %+v", text, e)
		}
		set, err := parseKeySet(text)
		if err != nil {
			return
		}
		if stored, err := parseKeySet(set.encode()); err != nil || string(stored.encode()) != string(set.encode()) {
			t.Fatalf("%q changes when it is stored: %v", text, err)
		}
		for name := range algorithms {
			if set.signed(&token{algorithm: name, signed: "x", signature: []byte("short")}) {
				t.Fatalf("%q accepts a short signature", text)
			}
		}
	})
}
