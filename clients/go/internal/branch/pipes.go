package branch

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"
)

// A call is a statement with its parameters.
type call struct {
	text string
	args []string
}

// A pipe sends several prepared statements in one round trip, through the public methods of pgx. To parse and plan the
// guard and the marker each time would cost the server as much as a short transaction does.
type pipe struct {
	*pgxWire
	prepare, sendBind, sendExecute, sendSync reflect.Value
	status                                   interface{ TxStatus() byte }
	binds                                    map[string]reflect.Value // the message for each prepared statement, by its text
	execute, sync                            []reflect.Value
}

// pipeOf returns nil where wireOf does, and if the application has told pgx to keep no statements.
func pipeOf(raw any) *pipe {
	wire := wireOf(raw)
	if wire == nil {
		return nil
	}
	mode := field(get(wire.owner, "Config", "*pgx.ConnConfig"), "DefaultQueryExecMode", "pgx.QueryExecMode")
	frontend := get(reflect.ValueOf(wire.conn), "Frontend", "*pgproto3.Frontend")
	p := &pipe{
		pgxWire:     wire,
		prepare:     method(wire.owner, "Prepare", "func(context.Context, string, string) (*pgconn.StatementDescription, error)"),
		sendBind:    method(frontend, "SendBind", "func(*pgproto3.Bind)"),
		sendExecute: method(frontend, "SendExecute", "func(*pgproto3.Execute)"),
		sendSync:    method(frontend, "SendSync", "func(*pgproto3.Sync)"),
		binds:       map[string]reflect.Value{},
	}
	p.status, _ = wire.conn.(interface{ TxStatus() byte })
	isKnown := p.status != nil && p.prepare.IsValid() && p.sendBind.IsValid() && p.sendExecute.IsValid() && p.sendSync.IsValid() &&
		hasTexts(p.prepare.Type().Out(0).Elem(), "Name") && hasTexts(p.sendBind.Type().In(0).Elem(), "PreparedStatement") &&
		field(messageFor(p.sendBind), "Parameters", "[][]uint8").IsValid()
	if !isKnown || fmt.Sprint(mode) != "cache statement" {
		return nil
	}
	p.execute, p.sync = []reflect.Value{messageFor(p.sendExecute)}, []reflect.Value{messageFor(p.sendSync)}
	return p
}

func messageFor(send reflect.Value) reflect.Value { return reflect.New(send.Type().In(0).Elem()) }

func (p *pipe) isIdle() bool { return p.status.TxStatus() == 'I' }

// commit runs the calls, until one fails. It fails unless a commit among them is clean.
func (p *pipe) commit(ctx context.Context, calls ...call) error {
	isQueued := false
	err := p.pgxWire.commit(ctx, func() error {
		err := p.queue(ctx, calls)
		isQueued = err == nil
		return err
	})
	if !isQueued {
		return unsent{err}
	}
	return err
}

// send is commit for calls whose warnings mean nothing.
func (p *pipe) send(ctx context.Context, calls ...call) error {
	if err := p.pgxWire.commit(ctx, func() error { return p.queue(ctx, calls) }); !errors.Is(err, ErrUnconfirmed) {
		return err
	}
	return nil
}

// queue puts all calls into the connection's buffer, or none.
func (p *pipe) queue(ctx context.Context, calls []call) error {
	for _, call := range calls {
		if _, isPrepared := p.binds[call.text]; !isPrepared {
			text := reflect.ValueOf(call.text)
			results := p.prepare.Call([]reflect.Value{reflect.ValueOf(ctx), text, text})
			if err, _ := results[1].Interface().(error); err != nil {
				return err
			}
			p.binds[call.text] = messageFor(p.sendBind)
			p.binds[call.text].Elem().FieldByName("PreparedStatement").SetString(results[0].Elem().FieldByName("Name").String())
		}
	}
	for _, call := range calls {
		bind := p.binds[call.text]
		if len(call.args) > 0 {
			parameters := make([][]byte, len(call.args))
			for i, arg := range call.args {
				parameters[i] = []byte(arg)
			}
			bind.Elem().FieldByName("Parameters").Set(reflect.ValueOf(parameters))
		}
		p.sendBind.Call([]reflect.Value{bind})
		p.sendExecute.Call(p.execute)
	}
	p.sendSync.Call(p.sync)
	return nil
}

// pipes has those of one database, by the keys of their connections. It has nil for a connection without one.
type pipes struct {
	known byConnection[*pipe]
	isOff atomic.Bool
}

// use calls f with the pipe of the connection, if that has one.
func (p *pipes) use(conn Session, key any, f func(*pipe) error) (isPiped bool, err error) {
	below, ok := conn.(rawSession)
	if !ok || key == nil || p.isOff.Load() {
		return false, nil
	}
	err = below.Raw(func(raw any) error {
		pipe := p.find(key, raw)
		if isPiped = pipe != nil; !isPiped {
			return nil
		}
		return f(pipe)
	})
	return isPiped, err
}

func (p *pipes) find(key, raw any) *pipe {
	found, isKnown := p.known.load(key)
	// A wrapper may have reconnected below the same key.
	if !isKnown || found != nil && found.conn.IsClosed() {
		found = pipeOf(innermost(raw))
		p.known.store(key, found)
	}
	return found
}

func (p *pipes) has(key any) bool {
	found, _ := p.known.load(key)
	return found != nil
}

// haveFailed reports whether err comes from DEALLOCATE or from a pooler. From then on, no connection has a pipe.
func (p *pipes) haveFailed(err error) bool {
	if state := sqlState(err); state != "26000" && state != "42P05" {
		return false
	}
	p.isOff.Store(true)
	return true
}
