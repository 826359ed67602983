package integration

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/client"
)

const crowdAddr = "localhost:7480" // on the network in memory

// A loopbackListener makes its connections look local, so that they need no login.
type loopbackListener struct{ net.Listener }

type loopbackConn struct{ net.Conn }

func (ln loopbackListener) Accept() (net.Conn, error) {
	c, err := ln.Listener.Accept()
	return loopbackConn{c}, err
}

func (loopbackConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.IPv6loopback} }

// A crowd sends HTTP requests to node 1, each on a connection of its own.
type crowd struct {
	*backupRig
	http    http.Client
	callers sync.WaitGroup
}

func withCrowd(t *testing.T, f func(*crowd)) {
	withBackupRig(t, 3, func(r *backupRig) {
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t", Partitions: 1}))
		defer r.Broker(1).HTTPHandler().(*console.Server).Start(loopbackListener{must(r.Net.Listen(crowdAddr))})()
		c := &crowd{backupRig: r, http: http.Client{Transport: &http.Transport{DialContext: r.Net.DialContext, DisableKeepAlives: true}}}
		f(c)
		c.callers.Wait()
	}, func(c *broker.Config, _ *broker.Env) { c.HTTPActions = "local" })
}

// start sends n copies of a request, which must succeed with the text in their responses.
func (c *crowd) start(n int, method, path, body, text string) {
	for range n {
		c.callers.Go(func() {
			req := must(http.NewRequestWithContext(context.Background(), method, "http://"+crowdAddr+"/api/"+path, strings.NewReader(body)))
			req.Header.Set("Content-Type", "application/json")
			resp, err := c.http.Do(req)
			if err != nil {
				c.t.Error(err)
				return
			}
			defer resp.Body.Close()
			if got, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK || !strings.Contains(string(got), text) {
				c.t.Errorf("%s %s: %s %.200s", method, path, resp.Status, got)
			}
		})
	}
	synctest.Wait()
}

func TestConcurrentHTTPAppendsSucceed(t *testing.T) {
	withCrowd(t, func(c *crowd) {
		const callers = 100
		c.start(1, "POST", "records?topic=t", `{"value":"v"}`, `"offset":0`)
		c.callers.Wait()
		follower := 2
		if c.Broker(1).Image().Topic("t").States[0].Leader == 2 {
			follower = 3
		}
		c.Kill(follower) // so the appends overlap
		c.start(callers, "POST", "records?topic=t", `{"value":"v"}`, `"offset"`)
		c.start(1, "POST", "topics?dry_run=true", `{"topic":"other","replicas":1}`, "other")
		c.callers.Wait()
		if keys, _, err := c.read("t"); len(keys) != callers+1 {
			c.t.Errorf("%d records are stored: %v", len(keys), err)
		}
	})
}

func TestWaitingHTTPFetchesRefuseNothing(t *testing.T) {
	withCrowd(t, func(c *crowd) {
		c.start(80, "GET", "fetch?topic=t&offset=0&wait=20s", "", "awaited")
		time.Sleep(time.Second)
		c.start(1, "GET", "topics", "", `"t"`)
		c.start(1, "POST", "records?topic=t", `{"key":"k","value":"awaited"}`, `"offset":0`)
		c.callers.Wait()
		c.start(20, "GET", "value?topic=t&partition=0&offset=0", "", "awaited")
	})
}
