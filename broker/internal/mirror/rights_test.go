package mirror_test

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

var (
	everyoneReads = wire.ACL{Principal: "*", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}
	shopIsDenied  = wire.ACL{Principal: "CN=shop", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpAll, Deny: true}
)

func TestKafkaDenialThatWouldNotBindIsRefused(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		const advice = "tls-principal = subject"
		spec := a.spec("dr")
		spec.ACLs = true
		a.must(a.CreateACLs(a.ctx, everyoneReads, shopIsDenied))
		notes := value(b.Operator().Mirrors().Plan(b.ctx, spec))(b).Notes
		b.want("the dry run blocks", slices.ContainsFunc(notes, func(n mirrorcheck.Note) bool { return n.Blocks }), true)
		b.fails(b.CreateMirror(b.ctx, spec), advice)

		a.must(a.DeleteACLs(a.ctx, shopIsDenied))
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.want("rules", len(value(b.ListACLs(b.ctx))(b)), 1)
		a.must(a.CreateACLs(a.ctx, shopIsDenied))
		time.Sleep(40 * time.Second)
		b.want("rules after a later denial", value(b.ListACLs(b.ctx))(b), []wire.ACL{shopIsDenied})
		_, err := b.PromoteMirror(b.ctx, "dr", false)
		b.fails(err, advice)
	})
}

func TestKafkaDenialOfASubjectIsCopied(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		spec := a.spec("dr")
		spec.ACLs = true
		a.must(a.CreateACLs(a.ctx, everyoneReads, shopIsDenied))
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.want("rules", value(b.ListACLs(b.ctx))(b), value(a.ListACLs(a.ctx))(a))
	}, func(c *broker.Config, _ *broker.Env) { c.TLSPrincipal = "subject" })
}

func TestDenialCoversMirroredLettersOfOtherTopics(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("pay", 1)
		for _, topic := range []string{"pay", "orders"} {
			a.must(a.write(topic, "one"))
			a.handle("g", topic, client.RetryOrdered, 5*time.Second, true)
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		reads := wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "_dlq.g", Op: wire.OpRead}
		denied := wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "pay", Op: wire.OpRead, Deny: true}
		b.must(b.CreateACLs(b.ctx, reads, denied))
		req := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: "_dlq.g", Op: wire.OpRead}
		b.want("allowed", value(b.CheckACL(b.ctx, req))(b).Allowed, false)
	})
}
