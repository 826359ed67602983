package demo

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A tenant imports its catalogue as fast as it can while orders keep arriving.
// The demo has no logins, so the quota is set on the tenant's topic.
const (
	importTopic  = "tenant_import"
	coreTopic    = "order_core"
	importQuota  = 256 << 10 // bytes per second
	importRecord = 32 << 10
	importBytes  = 3 * importQuota
)

func (d *demo) hotTenant(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, scenarioTime)
	defer cancel()
	d.say("hot tenant: importing under a quota")
	// The quota comes first, so that a broker that knows the topic knows its quota.
	if err := d.c.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTopic, Name: importTopic, Bytes: importQuota}); err != nil {
		return err
	}
	if err := cmp.Or(d.topic(ctx, importTopic, 1), d.topic(ctx, coreTopic, ordersPartitions)); err != nil {
		return err
	}
	orders, err := d.load()
	if err != nil {
		return err
	}
	imported := make(chan error, 1)
	go func() { imported <- d.importCatalogue(ctx) }()
	sent := 0
	for ; err == nil && len(imported) == 0; sent++ {
		err = orders.send(ctx, client.Record{Topic: coreTopic, Key: []byte(orderID(sent)), Value: []byte("placed")}, nil)
		time.Sleep(2 * time.Millisecond)
	}
	s, flushErr := orders.finish(ctx, "hot tenant: core orders go on meanwhile")
	if err := cmp.Or(<-imported, err, flushErr); err != nil {
		return err
	}
	d.add(s, fmt.Sprint(sent, " orders"), fmt.Sprint(s.Records, " orders"))
	return nil
}

func (d *demo) importCatalogue(ctx context.Context) error {
	l, err := d.load()
	if err != nil {
		return err
	}
	for err == nil && l.bytes < importBytes {
		err = cmp.Or(l.send(ctx, client.Record{Topic: importTopic, Value: make([]byte, importRecord)}, nil), l.p.Flush(ctx))
	}
	s, flushErr := l.finish(ctx, "hot tenant: its topic throttled to 256 KiB/s")
	// A quota allows a burst of one second, and a debt of one request.
	excess := max(0, s.Bytes-int64((s.Seconds+1)*importQuota)-2*importRecord)
	const text = "%d KiB, %d over quota"
	d.add(s, fmt.Sprintf(text, importBytes>>10, 0), fmt.Sprintf(text, s.Records*importRecord>>10, excess>>10))
	return cmp.Or(err, flushErr)
}
