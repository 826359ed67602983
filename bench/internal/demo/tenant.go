package demo

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// Two users of one tenant import catalogues as fast as they can, while another
// tenant's orders keep arriving at the same broker.
const (
	hotTenant    = "marketplace"
	coreTopic    = "order_core"
	importQuota  = 256 << 10 // bytes per second
	importRecord = 32 << 10
	importBytes  = 3 * importQuota
)

var importTopics = []string{"import_books", "import_toys"}

// isolateTenants runs on a broker of its own, because tenants follow from logins.
func (d *demo) isolateTenants(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, scenarioTime)
	defer cancel()
	dir, err := os.MkdirTemp("", "teralog-tenants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	password, file := rand.Text(), filepath.Join(dir, "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		return err
	}
	broker, err := d.start(dir, "127.0.0.1:0", "--auth", "scram", "--allow-insecure-auth=true", "--admin-password-file", file)
	if err != nil {
		return err
	}
	defer broker.Kill()
	users := map[string]*client.Client{}
	for _, name := range append([]string{"admin", coreTopic}, importTopics...) {
		users[name], err = client.New(client.Options{Servers: []string{broker.Addr}, Credentials: &wire.Credentials{User: name, Password: password}})
		if err != nil {
			return err
		}
		defer users[name].Close()
	}
	if err := createTenants(ctx, users["admin"], password); err != nil {
		return err
	}
	return d.orderDuringImport(ctx, users)
}

// createTenants gives each topic a user of the same name, who may write only there.
func createTenants(ctx context.Context, admin *client.Client, password string) error {
	users := []wire.User{{Name: coreTopic, Tenant: "core"}}
	for _, name := range importTopics {
		users = append(users, wire.User{Name: name, Tenant: hotTenant})
	}
	for _, u := range users {
		_, err := admin.CreateTopic(ctx, client.TopicSpec{Name: u.Name, Partitions: 1})
		rule := wire.ACL{Principal: u.Name, Type: wire.ResourceTopic, Name: u.Name, Op: wire.OpWrite}
		if err := cmp.Or(err, admin.CreateUser(ctx, u, password), admin.CreateACLs(ctx, rule)); err != nil {
			return err
		}
	}
	return admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: hotTenant, Bytes: importQuota})
}

func (d *demo) orderDuringImport(ctx context.Context, users map[string]*client.Client) error {
	orders, err := newLoading(users[coreTopic])
	if err != nil {
		return err
	}
	imported := make(chan error, 1)
	go func() { imported <- d.importCatalogues(ctx, users) }()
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

// importCatalogues checks that the users, who take turns, share one quota.
func (d *demo) importCatalogues(ctx context.Context, users map[string]*client.Client) error {
	var producers []*client.Producer
	for _, name := range importTopics {
		p, err := users[name].NewProducer(client.ProducerOptions{})
		if err != nil {
			return err
		}
		defer p.Discard()
		producers = append(producers, p)
	}
	s, started := step{Name: "hot tenant: its two users share 256 KiB/s"}, time.Now()
	for ; s.Bytes < importBytes; s.Records++ {
		i := int(s.Records) % len(producers)
		if _, err := producers[i].Produce(ctx, client.Record{Topic: importTopics[i], Value: make([]byte, importRecord)}); err != nil {
			return err
		}
		s.Bytes += importRecord
	}
	s.Seconds = time.Since(started).Seconds()
	// A quota allows a burst of one second, and a debt of one request.
	excess := max(0, s.Bytes-int64((s.Seconds+1)*importQuota)-2*importRecord)
	const text = "%d KiB, %d over quota"
	d.add(s, fmt.Sprintf(text, importBytes>>10, 0), fmt.Sprintf(text, s.Records*importRecord>>10, excess>>10))
	return nil
}
