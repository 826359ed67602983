package wire

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func securityMessages() []Message {
	id, user := UUID{1, 2, 3}, User{"alice", "shop", true, true, ""}
	acls := []ACL{{"alice", "10.0.0.0/8", ResourceTopic, "orders", true, OpRead, true}}
	quota := Quota{QuotaTenant, "shop", 1, 2, 3, KeepQuota, 0}
	return []Message{
		&AuthenticateRequest{SCRAMSHA256, "n,,n=user,r=abc"}, &AuthenticateResponse{"v=AA==", 0},
		&AlterUserRequest{id, UserAlter, user, []Verifier{{SCRAMSHA256, 4096, []byte{1}, []byte{2}, []byte{3}}}, nil, nil}, &AlterUserResponse{},
		&ListUsersRequest{}, &ListUsersResponse{[]User{user}},
		&AlterACLsRequest{acls, acls}, &AlterACLsResponse{},
		&ListACLsRequest{}, &ListACLsResponse{acls},
		&CheckACLRequest{"alice", "10.0.0.1", ResourceGroup, "g", OpRead}, &CheckACLResponse{true, "superuser", true},
		&SetQuotaRequest{id, quota}, &SetQuotaResponse{},
		&ListQuotasRequest{}, &ListQuotasResponse{Quotas: []Quota{quota}},
		&ReadAuditRequest{-1, 5}, &ReadAuditResponse{[]byte("{}\n"), 1, 2, true},
		&EventsRequest{[]EventCursor{{1, 2}}}, &EventsResponse{[]NodeEvents{{1, CodeTimeout, 3, []byte("{}\n")}}},
		&HealthRequest{}, &HealthResponse{Findings: []Finding{{"disk_full", SeverityProblem, 2, "cause", "command"}}},
		&PurgeRequest{PartitionID{2000, 3}, 41}, &PurgeResponse{41, "node 2", true},
		&PrepareHandlerRequest{"pay/eu", "orders"}, &PrepareHandlerResponse{},
		&SkipDamageRequest{TxnCoordinator, 3, true}, &SkipDamageResponse{[]OffsetRange{{4, 6}}},
	}
}

const (
	rfcNonce     = "rOprNGfwEbeRWgbNEkqO"
	rfcChallenge = "r=" + rfcNonce + "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
)

// replayLogin answers the client of RFC 7677's example and returns its last message.
func replayLogin(m Mechanism, replies ...string) (last string, err error) {
	err = scramLogin(m, &Credentials{User: "user", Password: "pencil"}, rfcNonce, func(message string) (reply string, _ error) {
		last, reply, replies = message, replies[0], replies[1:]
		return reply, nil
	})
	return last, err
}

func TestSCRAMVectors(t *testing.T) {
	f := func(m Mechanism, proof, signature string) {
		t.Helper()
		if last, err := replayLogin(m, rfcChallenge, "v="+signature); err != nil || !strings.HasSuffix(last, ",p="+proof) {
			t.Errorf("%s: %q, %v", m, last, err)
		}
	}
	f(SCRAMSHA256, "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=", "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")
	f(SCRAMSHA512, "gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==",
		"ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==")
	for _, bad := range [][2]string{{"i=4096", "i=1"}, {"i=4096", "i=999999999"}, {"r=r", "r=x"}, {"==", "="}} {
		if last, err := replayLogin(SCRAMSHA256, strings.Replace(rfcChallenge, bad[0], bad[1], 1), ""); err == nil || strings.Contains(last, ",p=") {
			t.Errorf("%s got a proof", bad[1])
		}
	}
}

func FuzzSCRAMChallenge(f *testing.F) {
	f.Add(rfcChallenge)
	f.Fuzz(func(t *testing.T, challenge string) {
		if _, err := replayLogin(SCRAMSHA256, challenge, "v="); err == nil {
			t.Fatal("logged in without the broker's signature")
		}
	})
}

func TestPasswordFiles(t *testing.T) {
	for _, text := range []string{"p w", "p w\n", "\xef\xbb\xbfp w\r\n\r\n", "\xff\xfep\x00 \x00w\x00", "\n p w \r"} {
		if got, err := ParsePasswordFile([]byte(text)); got != "p w" || err != nil {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "\n", "canary\ncanary", "canary\xe9", "canary\x1b"} {
		if _, err := ParsePasswordFile([]byte(text)); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestAuditChain(t *testing.T) {
	seal := func(seq int64, principal, prev string) (string, string) {
		r := AuditRecord{Seq: seq, Principal: principal, Prev: prev}
		line, _ := r.Seal()
		return string(line), r.Hash
	}
	a, hashA := seal(1, "alice", "")
	b, hashB := seal(2, "bob", hashA)
	c, _ := seal(3, "eve\n\x1b", hashB)
	forged, _ := seal(2, "eve", hashA)
	f := func(want string, lines ...string) {
		t.Helper()
		var chain AuditChain
		var err error
		for _, line := range lines {
			err = cmp.Or(err, chain.Next([]byte(line)))
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	f("<nil>", a, b, c)
	f("2 was edited", a, strings.Replace(b, "bob", "eve", 1), c)
	f("2 was edited", a, strings.Replace(b, "{", `{"x":1,`, 1), c)
	f("3 does not link", a, forged, c)
	f("missing or out of order", a, c, b)
	f("missing or out of order", b, c)
	f("missing or out of order", a, b, b)
	f("not an audit record", a, b[:20])
}
