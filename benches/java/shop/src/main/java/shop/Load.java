package shop;

import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.springframework.boot.CommandLineRunner;
import org.springframework.stereotype.Component;

/** For each line {@code THREADS MILLISECONDS} of the input, places orders in a closed loop, and prints the result. */
@Component
class Load implements CommandLineRunner {
    private final Checkout checkout;

    Load(Checkout checkout) {
        this.checkout = checkout;
    }

    @Override
    public void run(String... arguments) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        for (Scanner input = new Scanner(System.in); input.hasNextInt(); ) {
            int count = input.nextInt();
            long start = System.nanoTime();
            long end = start + input.nextLong() * 1_000_000;
            List<Callable<List<Long>>> loops = IntStream.range(0, count)
                    .<Callable<List<Long>>>mapToObj(item -> () -> loop(item, end))
                    .toList();
            List<Long> nanos = new ArrayList<>();
            for (Future<List<Long>> loop : threads.invokeAll(loops)) {
                nanos.addAll(loop.get());
            }
            double seconds = (System.nanoTime() - start) / 1e9;
            nanos.sort(null);
            System.out.println("result " + nanos.size() + " " + seconds + " " + nanos.get(nanos.size() / 2) + " "
                    + nanos.get(nanos.size() * 99 / 100));
        }
    }

    /** Each thread has its own item, so none waits for a lock. An error ends the benchmark. */
    private List<Long> loop(int item, long end) {
        List<Long> nanos = new ArrayList<>();
        do {
            long start = System.nanoTime();
            checkout.place(item);
            nanos.add(System.nanoTime() - start);
        } while (System.nanoTime() - end < 0);
        return nanos;
    }
}
