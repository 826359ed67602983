package auth

import (
	"reflect"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/security/oidc"
)

func FuzzBearerMessage(f *testing.F) {
	for text, want := range map[string]bool{
		"n,,|auth=Bearer t||": true, "n,a=a=2Cb,|host=h|port=1|auth=bearer  t|x=y||": true,
		"n,,auth=Bearer t": false, "n,,|auth=Bearer t|": false, "|": false, "n,,||": false, "n,,|auth=Basic t||": false,
		"p=tls-unique,,|auth=Bearer t||": false, "n,u,|auth=Bearer t||": false, "n,,|auth=Bearer ||": false,
		"n,,|auth=Bearer t|auth=Bearer u||": false, "n,a=u,x,|auth=Bearer t||": false, "n,,|auth=Bearer t|||": false,
	} {
		message := strings.ReplaceAll(text, "|", "\x01")
		if token, _, ok := parseBearer(message); ok != want || ok && token != "t" {
			f.Errorf("%q: got %q, %t; want %t", text, token, ok, want)
		}
		f.Add(message)
	}
	f.Fuzz(func(t *testing.T, message string) {
		token, _, ok := parseBearer(message)
		if ok && (token == "" || !strings.Contains(message, " "+token+"\x01") || strings.Count(message, "\x01auth=") != 1) {
			t.Fatalf("%q gives the token %q", message, token)
		}
	})
}

func FuzzSession(f *testing.F) {
	key, login := []byte("key"), oidc.Login{User: "ann", Roles: []string{"a", "b c"}, Expires: 1 << 40}
	if got, ok := openSession(key, sealSession(key, login)); !ok || !reflect.DeepEqual(got, login) {
		f.Fatalf("got %+v, %t; want %+v", got, ok, login)
	}
	f.Add(sealSession(key, login))
	f.Add(sealSession([]byte("other"), oidc.Login{User: "bob"}))
	f.Add(sealSession(nil, login))
	f.Add(EndedSession)
	f.Fuzz(func(t *testing.T, cookie string) {
		if got, ok := openSession(key, cookie); ok && !reflect.DeepEqual(got, login) {
			t.Fatalf("%q opens as %+v", cookie, got)
		}
		if _, ok := openSession(nil, cookie); ok {
			t.Fatalf("%q opens without a secret", cookie)
		}
	})
}
