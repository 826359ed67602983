package admission

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func named(user, client string) *Caller {
	who := &Caller{Principal: user, Tenant: DefaultTenant}
	who.SetClient(client)
	return who
}

func TestMostSpecificClientQuotaApplies(t *testing.T) {
	c := New(Config{Now: func() mem.Now { return mem.Now{} }})
	var quotas []wire.ClientQuota
	for n, rule := range [][2]string{{"", "*"}, {"", "c"}, {"*", ""}, {"*", "*"}, {"*", "c"}, {"u", ""}, {"u", "*"}, {"u", "c"}} {
		quotas = append(quotas, wire.ClientQuota{User: rule[0], Client: rule[1], Limit: wire.FetchRate, Value: float64(n + 1)})
		c.clients.set(quotas)
		q := c.clientQuota(named("u", "c"), Reads)
		if q.rates.Bytes != int64(n+1) || c.clientQuota(named("u", "c"), Writes) != nil {
			t.Errorf("%q: the quota is %+v", rule, q)
		}
		if (q == c.clientQuota(named("v", "c"), Reads)) != (rule[0] == "") || (q == c.clientQuota(named("u", ""), Reads)) != (rule[1] == "") {
			t.Errorf("%q is shared by the wrong clients", rule)
		}
	}
}

func TestClientNamesAreBounded(t *testing.T) {
	var now mem.Now
	c := New(Config{Now: func() mem.Now { return now }})
	c.clients.set([]wire.ClientQuota{{Client: "*", Limit: wire.ProduceRate, Value: 1}})
	for n := range maxAllowances + 10 {
		c.Charge(named("", fmt.Sprint(n)), 5, Writes)
	}
	if c.Admit(named("", "new"), 1, Writes) == nil || len(c.clients.allowances) > maxAllowances+1 {
		t.Fatalf("%d allowances", len(c.clients.allowances))
	}
	now.Mono = time.Minute
	if err := c.Admit(named("", "new"), 1, Writes); err != nil || len(c.clients.allowances) != 1 {
		t.Fatalf("%d allowances: %v", len(c.clients.allowances), err)
	}
}

func TestClientQuotasChangeOneByOne(t *testing.T) {
	c, rnd := New(Config{Now: func() mem.Now { return mem.Now{} }}), rand.New(rand.NewPCG(1, 0))
	want := map[clientKey]int64{}
	for step := range 500 {
		var changes []wire.ClientQuota
		for range 3 {
			k := clientKey{fmt.Sprint(rnd.IntN(2)), fmt.Sprint(rnd.IntN(2)), Writes + Traffic(rnd.IntN(2))}
			want[k] = max(0, rnd.Int64N(8)-5)
			limit := map[Traffic]string{Writes: wire.ProduceRate, Reads: wire.FetchRate}[k.traffic]
			changes = append(changes, wire.ClientQuota{User: k.user, Client: k.client, Limit: limit, Value: float64(want[k])})
		}
		c.clients.set(changes)
		none := true
		for k, rate := range want {
			if got := cmp.Or(c.clientQuota(named(k.user, k.client), k.traffic), new(Quota)).rates.Bytes; got != rate {
				t.Fatalf("step %d: %v has %d, want %d", step, k, got, rate)
			}
			none = none && rate == 0
		}
		if none && c.clients.rates.Load() != nil {
			t.Fatalf("step %d: removed quotas have left entries", step)
		}
	}
}
