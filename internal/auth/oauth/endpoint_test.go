package oauth

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestCheckURL(t *testing.T) {
	for text, want := range map[string]bool{
		"https://id.example/token?tenant=a": true, "http://127.0.0.1:9/t": true, "http://[::1]:9": true, "http://localhost:9": true,
		"http://id.example": false, "http://localhost.id.example": false, "https://u:p@id.example": false, "file:///t": false, "id.example": false,
	} {
		if err := CheckURL(text); (err == nil) != want {
			t.Errorf("%s: got %v, want accepted = %t", text, err, want)
		}
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/token" {
			t.Errorf("the secret went to %s", r.URL.Path)
			return
		}
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	}))
	defer server.Close()
	c := Client{ID: "id", Secret: "secret", HTTP: NewHTTPClient(new(net.Dialer), nil)}
	if _, err := NewSource(c, server.URL+"/token", "").Token(t.Context()); !errors.Is(err, wire.CodeBusy) {
		t.Errorf("got %v, want BUSY", err)
	}
}

func FuzzResponse(f *testing.F) {
	add := func(status int, body string, lifetime time.Duration, want error) {
		f.Helper()
		if got, err := parseResponse(status, []byte(body)); !errors.Is(err, want) || got.Lifetime != lifetime {
			f.Errorf("%d %s: got %+v, %v; want %v, %v", status, body, got, err, lifetime, want)
		}
		f.Add(status, []byte(body))
	}
	add(200, `{"access_token":"t","expires_in":60}`, time.Minute, nil)
	add(200, `{"access_token":"t","expires_in":"60"}`, time.Minute, nil)
	add(200, `{"access_token":"t"}`, 0, nil)
	add(200, `<html>`, 0, wire.CodeBusy)
	add(401, `{"error":"invalid_client"}`, 0, wire.CodeUnauthenticated)
	add(503, `{"error":"temporarily_unavailable"}`, 0, wire.CodeBusy)
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		if got, err := parseResponse(status, body); err == nil && (status != 200 || got.Access == "" || got.Lifetime < 0) {
			t.Fatalf("%d %q gives %+v", status, body, got)
		}
	})
}
