// An inventory that participates in transactions. It needs no library of Triumvir, only the code that build.sh generates.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "inventory/participantv1"
)

const (
	reserve  = "INSERT INTO reservations VALUES ($1, 'reserved', $2, $3, $4) ON CONFLICT DO NOTHING"
	take     = "UPDATE stock SET available = available - $1 WHERE item = $2 AND available >= $1"
	end      = "UPDATE reservations SET state = $1 WHERE txn = $2 AND state IN ('reserved', $1)"
	stateOf  = "SELECT state FROM reservations WHERE txn = $1"
	remember = "INSERT INTO reservations VALUES ($1, 'released') ON CONFLICT DO NOTHING"
	release  = `
		WITH released AS (
			UPDATE reservations SET state = 'released' WHERE txn = $1 AND state = 'reserved' RETURNING item, quantity)
		UPDATE stock SET available = available + quantity FROM released WHERE stock.item = released.item`
)

type wanted struct {
	Order, Item *string
	Quantity    int32
}

func (w wanted) reserve(ctx context.Context, local pgx.Tx, txn string) error {
	// A copy of this call waits at this row, and then gets the same vote.
	reserved, err := local.Exec(ctx, reserve, txn, w.Order, w.Item, w.Quantity)
	if err != nil || reserved.RowsAffected() == 0 {
		return err
	}
	taken, err := local.Exec(ctx, take, w.Quantity, w.Item)
	if err == nil && taken.RowsAffected() == 0 {
		_, err = local.Exec(ctx, end, "released", txn)
	}
	return err
}

type inventory struct {
	pb.UnimplementedParticipantServer
	pool *pgxpool.Pool
}

func (i inventory) Prepare(ctx context.Context, call *pb.PrepareRequest) (*pb.PrepareResponse, error) {
	var w wanted
	if json.Unmarshal([]byte(call.Request), &w) != nil || w.Order == nil || w.Item == nil || w.Quantity <= 0 {
		return nil, status.Error(codes.InvalidArgument, "order, item and a positive quantity are needed")
	}
	var state string
	err := pgx.BeginFunc(ctx, i.pool, func(local pgx.Tx) error {
		if err := w.reserve(ctx, local, key(call.Transaction, call.Participant)); err != nil {
			return err
		}
		return local.QueryRow(ctx, stateOf, key(call.Transaction, call.Participant)).Scan(&state)
	})
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	if state == "released" {
		no := &pb.No{Word: "sold-out", Text: fmt.Sprintf("cannot reserve %d of %s", w.Quantity, *w.Item)}
		return &pb.PrepareResponse{Vote: &pb.PrepareResponse_No{No: no}}, nil
	}
	return &pb.PrepareResponse{Vote: &pb.PrepareResponse_Yes{Yes: &pb.Yes{}}}, nil
}

func (i inventory) Commit(ctx context.Context, call *pb.CommitRequest) (*pb.CommitResponse, error) {
	sold, err := i.pool.Exec(ctx, end, "sold", key(call.Transaction, call.Participant))
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	if sold.RowsAffected() == 0 {
		return nil, status.Error(codes.DataLoss, "the reservation is lost")
	}
	return &pb.CommitResponse{}, nil
}

func (i inventory) Abort(ctx context.Context, call *pb.AbortRequest) (*pb.AbortResponse, error) {
	for _, statement := range []string{remember, release} {
		if _, err := i.pool.Exec(ctx, statement, key(call.Transaction, call.Participant)); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
	}
	return &pb.AbortResponse{}, nil
}

// key identifies a reservation.
func key(transaction, participant string) string { return transaction + "/" + participant }

func main() {
	url, address := os.Getenv("INVENTORY_URL"), os.Getenv("INVENTORY_ADDRESS")
	if url == "" || address == "" {
		log.Fatal("set INVENTORY_URL and INVENTORY_ADDRESS")
	}
	pool, err := pgxpool.New(context.Background(), url)
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterParticipantServer(server, inventory{pool: pool})
	log.Fatal(server.Serve(listener))
}
