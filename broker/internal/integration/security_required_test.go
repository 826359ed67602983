package integration

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// authByNode holds the setting auth with which each broker starts next. The default is scram.
type authByNode map[wire.NodeID]string

func (a authByNode) option(t *testing.T) testcluster.Option {
	file := testca.Write(t, t.TempDir(), "password", []byte(canary), 0o600)
	return func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", file, true
		if auth, set := a[c.Node]; set {
			c.Auth, c.AdminPasswordFile = auth, ""
		}
	}
}

func wantRefusedStart(t *testing.T, err error, text string) {
	t.Helper()
	var coded interface{ ExitCode() int }
	if !errors.As(err, &coded) || coded.ExitCode() != exitcode.Config || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want status 78 and %q", err, text)
	}
}

func (s *secured) hasFinding(kind string) bool {
	h, err := s.admin.Health(s.t.Context())
	s.want(nil, err)
	return err == nil && slices.ContainsFunc(h.Findings, func(f wire.Finding) bool { return f.Kind == kind })
}

func (s *secured) loginsRequired() bool {
	logins, err := s.admin.Operator().Logins(s.t.Context())
	s.want(nil, err)
	return logins.Required
}

func (s *secured) restart(numbers ...int) {
	for _, n := range numbers {
		s.Stop(n)
		s.Restart(n)
	}
}

func TestSecureClusterRefusesABrokerWithoutLogins(t *testing.T) {
	auth := authByNode{}
	withLogins(t, 3, func(_ context.Context, s *secured) {
		const refusal = "this cluster requires logins"
		s.Stop(3)
		for _, value := range []string{"", "none"} {
			auth[3] = value
			wantRefusedStart(t, s.TryRestart(3), refusal)
		}
		s.Wipe(3)
		wantRefusedStart(t, s.TryRestart(3), refusal)
		auth[4] = "none"
		wantRefusedStart(t, s.TryJoin(), refusal)
		if s.Broker(1).Image().Broker(4) != nil {
			t.Error("the refused broker has registered")
		}
		delete(auth, 3)
		s.Restart(3)

		// Without a quorum no broker can ask, so each must know by itself.
		for n := 1; n <= 3; n++ {
			s.CutPower(n)
		}
		for n := 1; n <= 3; n++ {
			auth[wire.NodeID(n)] = "none"
			wantRefusedStart(t, s.TryRestart(n), refusal)
		}
	}, auth.option(t))
}

func TestRecoveredQuorumStillRequiresLogins(t *testing.T) {
	auth := authByNode{}
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		for n := 1; n <= 3; n++ {
			s.Stop(n)
		}
		env := must(broker.NewEnv(nil))
		env.FS, env.Dial = s.Disk(1), s.Net
		s.want(nil, broker.RecoverIn(ctx, []string{"--data-dir", "data", "--lost", "2,3", "--yes"}, env, new(strings.Builder)))
		s.want(nil, s.Disk(1).Remove("data/logins-required")) // the metadata must suffice
		auth[1] = "none"
		wantRefusedStart(t, s.TryRestart(1), "this cluster requires logins")
		delete(auth, 1)
		s.Restart(1)
		if !s.loginsRequired() {
			t.Error("the recovered cluster does not require logins")
		}
	}, auth.option(t))
}

func TestOnlyASuperuserTurnsLoginsOff(t *testing.T) {
	auth := authByNode{}
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		require := func(c *client.Client, required bool) error {
			_, err := c.Operator().RequireLogins(ctx, required)
			return err
		}
		s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: "alice", Type: wire.ResourceCluster, Op: wire.OpAll}))
		s.want(wire.CodeDenied, require(s.alice, false))

		s.Stop(3)
		s.Await("broker 3 is fenced", func() bool { return s.Broker(1).Image().Broker(3).Fenced })
		s.want(wire.CodeInvalidRequest, require(s.admin, false))
		s.Restart(3)

		s.want(nil, require(s.admin, false))
		time.Sleep(time.Minute)
		if s.loginsRequired() || !s.hasFinding("logins_optional") {
			t.Fatal("logins did not stay off, or health does not say so")
		}
		s.want(nil, require(s.admin, true))
		if !s.loginsRequired() || s.hasFinding("logins_optional") {
			t.Fatal("logins are not on again")
		}
		s.want(nil, require(s.admin, false))
		var details []string
		for _, r := range s.trail()["cluster.logins "] {
			details = append(details, r.Principal+" "+r.Detail)
		}
		if want := []string{"admin off", "admin on", "admin off"}; !slices.Equal(details, want) {
			t.Errorf("the trail has %q, want %q", details, want)
		}

		s.restart(2) // with auth still
		auth[1] = "none"
		s.restart(1)
		s.want(wire.CodeInvalidRequest, require(s.admin, true))
		auth[2], auth[3] = "none", "none"
		s.restart(2, 3)
		if s.loginsRequired() || s.hasFinding("logins_optional") {
			t.Error("the open cluster still expects logins")
		}
	}, auth.option(t))
}

func TestRollingRestartToLogins(t *testing.T) {
	auth := authByNode{1: "none", 2: "none", 3: "none"}
	option := auth.option(t)
	synctest.Test(t, func(t *testing.T) {
		s := &secured{t: t, Cluster: testcluster.Start(t, 3, option)}
		s.admin = s.client("admin")
		delete(auth, 1)
		delete(auth, 2)
		s.restart(1, 2)
		if s.loginsRequired() || !s.hasFinding("logins_optional") {
			t.Fatal("two of three brokers require logins, and the cluster is decided or silent")
		}
		auth[1] = "none" // a step back voids what broker 1 has declared
		delete(auth, 3)
		s.restart(1, 3)
		if logins := must(s.admin.Operator().Logins(t.Context())); logins.Required || !slices.Equal(logins.Open, []wire.NodeID{1}) {
			t.Fatalf("got %+v, want only broker 1 open", logins)
		}
		delete(auth, 1)
		s.restart(1)
		if !s.loginsRequired() || s.hasFinding("logins_optional") {
			t.Error("every broker requires logins, and the cluster does not")
		}
	})
}

func atLevel6(_ *broker.Config, e *broker.Env) { e.Level = feature.MinLevel }

func TestUpgradeMakesASecureClusterRemember(t *testing.T) {
	auth := authByNode{}
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		_, err := s.admin.Operator().Logins(ctx)
		s.want(wire.CodeUnsupported, err)
		s.want(nil, s.admin.UpgradeCluster(ctx, false))
		s.Await("logins are required", s.loginsRequired)
		s.Stop(2)
		auth[2] = "none"
		wantRefusedStart(t, s.TryRestart(2), "this cluster requires logins")
	}, auth.option(t), atLevel6)
}

func TestSecureBackupRestoresOnlyIntoASecureCluster(t *testing.T) {
	secure := authByNode{}.option(t)
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		newSecureRig := func() *backupRig {
			r := newBackupRig(t, 1, store, secure)
			r.connect(client.Options{Credentials: &wire.Credentials{User: "admin", Password: canary}})
			return r
		}
		source := newSecureRig()
		source.topic("t")
		source.fill(0, 5)
		source.backUp()

		open := newBackupRig(t, 1, store)
		open.says(open.outcome(open.restoreAll("")), "requires logins")
		open.says(open.outcome(open.restoreAs("u")), "requires logins")
		if topics := open.Broker(1).Image().Topics(); len(topics) > 0 {
			t.Errorf("the open cluster has %d topics", len(topics))
		}

		target := newSecureRig()
		target.wait(target.restoreAll(""))
		target.want("t", 0, 5)
	})
}

func TestReachablePortsNeedAuth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, func(c *broker.Config, _ *broker.Env) { c.Auth = broker.DefaultConfig().Auth })
		wantRefusedStart(t, c.TryRestart(), "cluster init")
		if formatted := must(storage.Formatted(c.Disk(1), "data")); formatted {
			t.Error("the refused broker has formatted its directory")
		}
	})
}

func TestOpenClusterStartsButCannotUpgradeWithoutAuth(t *testing.T) {
	auth := authByNode{1: "none", 2: "none", 3: "none"}
	option := auth.option(t)
	synctest.Test(t, func(t *testing.T) {
		s := &secured{t: t, Cluster: testcluster.Start(t, 3, option, atLevel6)}
		s.admin = s.client("admin")
		auth[3] = "" // as the last release ran
		s.restart(3)
		if !s.hasFinding("auth_unset") {
			t.Error("health does not report the open broker")
		}
		for _, dryRun := range []bool{true, false} {
			if err := s.admin.UpgradeCluster(t.Context(), dryRun); err == nil || !strings.Contains(err.Error(), "nodes [3]") {
				t.Fatalf("the upgrade returned %v", err)
			}
		}
		auth[3] = "none"
		s.restart(3)
		s.want(nil, s.admin.UpgradeCluster(t.Context(), false))
		s.Await("broker 3 has the level", func() bool { return s.Broker(3).Image().Level() == coord.MaxLevel })
		s.Stop(3)
		auth[3] = ""
		wantRefusedStart(t, s.TryRestart(3), "auth = none")
	})
}

func TestHTTPRecordsNeedALogin(t *testing.T) {
	byDefault := func(c *broker.Config, _ *broker.Env) { c.HTTPRecords = broker.DefaultConfig().HTTPRecords }
	routes := []string{"fetch?topic=orders", "records?topic=orders", "value?topic=orders&partition=0&offset=0", "lookup?topic=orders&key=k"}
	synctest.Test(t, func(t *testing.T) {
		s := &secured{t: t, Cluster: testcluster.Start(t, 1, byDefault)}
		must(s.client("any").CreateTopic(t.Context(), client.TopicSpec{Name: "orders"}))
		viaProxy := webUser{t: t, handler: s.Broker(1).HTTPHandler()} // its requests arrive on loopback
		for _, route := range routes {
			viaProxy.get(route, 403, "no logins")
		}
		viaProxy.get("topics", 200, "orders")
	})
	withLogins(t, 1, func(_ context.Context, s *secured) {
		admin := s.web(1, "admin")
		admin.edit = func(r *http.Request) { arriveAt(r, "192.0.2.7") }
		admin.get(routes[0], 200)
		s.web(1, "alice").get(routes[0], 403, "DENIED")
	}, byDefault)
}
