package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestTwoUsersHandleDeadLetters(t *testing.T) {
	testenv.Medium(t)
	v := openDesk(t)
	v.ok(v.admin.CreateTopic(t.Context(), client.TopicSpec{Name: "orders"}))
	v.fill("orders", 130, func(i int) client.Record { return client.Record{Key: fmt.Append(nil, "o-", i), Value: []byte("paid")} })
	v.rejectNext("pay", "orders", 130)
	ann := v.colleague("orders", "pay")

	// A letter keeps its page, its age and its address when another one goes.
	ann.visit("dead-letters/_dlq.pay", "o-0 .*o-49 ")
	ann.follow("Next →", "^(?!.*o-49 ).*o-50 .*o-99 ")
	const firstRow = `front().querySelector("tbody tr").innerText.replace(/\(.*?\)/, "") + front().querySelector("tbody a").hash`
	before, address := ann.text(firstRow), ann.text(`location.hash.slice(2)`)
	v.visit("dead-letters/_dlq.pay", "o-0 ")
	v.look("dead-letters-many")
	v.click("Redrive all")
	v.sees("Redrive 130 dead letters.*Nothing has been changed yet")
	ann.clickIn("o-51", "Discard")
	ann.confirm("the letter with the key o-51, from orders/0@51", "Discard", "Discarded 1 letter")
	ann.sees("^(?!.*o-(49|51) ).*o-50 .*o-100 ")
	ann.visit("dead-letters", "_dlq.pay")
	ann.visit(address, "o-50 ")
	if after := ann.text(firstRow); after != before {
		t.Errorf("the first row was %q, and is now %q", before, after)
	}
	ann.follow("orders/0@50", `Newer → \d+ \S+ \S+ UTC o-50 `)
	ann.eval(`front().querySelector(".record").open = true`, nil)
	ann.follow("Redrive, edit or discard this letter", "Value orders/0@50 ")
	ann.clickIn("o-52", "Redrive")
	ann.sees("Redrive 1 dead letter.*Nothing has been changed yet")

	v.click("Redrive")
	v.sees("only 129 of the 130 letters in the preview. No longer waiting: 1 letter")
	v.await(`!front().querySelector(".good")`)
	v.look("dialog-shortfall")
	v.click("Close")
	v.sees("No dead letters")
	ann.click("Redrive")
	ann.sees("only 0 of the 1 letter in the preview. No longer waiting")
}

func TestConsoleRepairsALetter(t *testing.T) {
	testenv.Medium(t)
	v, ctx := openDesk(t), t.Context()
	topic := strings.Repeat("w", 150)
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: topic}))
	values := []string{"\ufeffü\n" + strings.Repeat("x", 9000) + markup + " EURO", "a\r\nb", "\x00\xff"}
	v.fill(topic, len(values), func(i int) client.Record {
		return client.Record{Key: fmt.Append(nil, "o-", i), Value: []byte(values[i])}
	})
	v.rejectNext("pay", topic, len(values))

	v.visit("dead-letters/_dlq.pay", "o-2")
	v.look("dead-letters-long")
	edit := func(key, label, from, to, want string) {
		t.Helper()
		v.clickIn(key, "Edit")
		v.sees("key " + key + ".* " + label)
		v.click("Preview")
		v.sees("The value is unchanged")
		v.eval(fmt.Sprintf(`field = front().querySelector("textarea"); field.focus(); at = field.value.indexOf(%q); field.setSelectionRange(at, at + %d)`, from, len(from)), nil)
		v.call("Input.insertText", map[string]string{"text": to}, nil)
		v.click("Preview")
		v.sees("Old value")
		v.look("dialog-edit-" + key)
		v.confirm("Old value .*"+from+" New value .*"+to, "Redrive", "Handed 1 corrected letter")
		if d := v.rejectNext("pay", topic, 1); string(d.Value) != want || !d.Edited {
			t.Errorf("%s was delivered as %.40q, edited: %v; want %.40q", key, d.Value, d.Edited, want)
		}
	}
	edit("o-0", "Value", "EURO", "EUR", strings.TrimSuffix(values[0], "O"))
	edit("o-1", "Value in hexadecimal", "62", "63", "a\r\nc")
	edit("o-2", "Value in hexadecimal", "ff", "fe", "\x00\xfe")
	v.sees("(1, edited.*){3}")

	for range 2 {
		v.ok(v.admin.Redrive(ctx, "pay", client.RedriveOptions{Filter: func(l *client.DeadLetter) bool { return l.Offset == 1 }}))
		v.rejectNext("pay", topic, 1)
	}
	v.visit("timeline?topic="+topic+"&key=o-1", "complete.*pay: dead letter")
	v.look("timeline-letter")
	v.click("Redrive")
	v.sees("key o-1.*Redrive 0 dead letters.*1 at the limit of redrives")
	v.await(`!button("Redrive")`)
	v.look("dialog-limit")
	v.eval(`front().querySelector("[name=again]").click()`, nil)
	v.click("Preview")
	v.confirm("Redrive 1 dead letter", "Redrive", "Handed 1 letter")
	v.sees("complete.*Dead letters [^0-9]*None found")
}

func TestConsoleOfABlockedQueue(t *testing.T) {
	testenv.Medium(t)
	v, ctx := openDesk(t), t.Context()
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "jobs"}))
	v.ok(nil, v.admin.Operator().AlterGroup(ctx, "ship", client.GroupChange{Set: []wire.Setting{{Key: "share.order", Value: "strict"}}}))
	job := func(i int) client.Record { return client.Record{Key: fmt.Append(nil, "o-", i), Value: []byte("paid")} }
	v.fill("jobs", 16, func(i int) client.Record { return job(i % 8) })
	v.reject("ship", "jobs", func(<-chan client.Delivery) {
		v.api().awaitText("/api/group?group=ship", `"waiting_keys":8,"waiting":8`)
	})

	v.visit("groups/ship", "^Groups / ship Alter Move offsets Blocked keys Dead letters block 8 keys. Open the dead letters .* o-3 jobs/0 offset 3 1 ")
	v.await(`front().querySelectorAll(".notice.fair").length <= 2`)
	v.look("queue-blocked")
	v.click("Alter")
	v.preview("settings", "share.order=key")
	v.sees(`strict key This releases 8 keys with 8 waiting records, now blocked by dead letters \(jobs/0@0, `)
	v.look("dialog-order")
	v.click("Close")
	v.follow("offset 3", "^(?!.*o-[24]).*jobs/0@3 o-3 ")
	v.visit("groups/ship", "Blocked keys")
	v.follow("Open the dead letters", "o-0 .*o-7 ")
}
