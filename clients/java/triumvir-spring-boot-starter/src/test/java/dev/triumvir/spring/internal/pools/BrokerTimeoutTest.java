package dev.triumvir.spring.internal.pools;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.JMSException;
import jakarta.jms.XAConnectionFactory;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** The wait for a broker that is down. {@link MessagesTest} has the brokers that hang. */
class BrokerTimeoutTest {
    @Test
    void thoseThatWaitShareOneFailure() throws Exception {
        var attempts = new AtomicInteger();
        var refuse = new CountDownLatch(1);
        var timeout = new BrokerTimeout(Duration.ZERO);
        XAConnectionFactory factory = timeout.around((XAConnectionFactory) Proxies.of(
                "down",
                (self, method, arguments) -> {
                    attempts.incrementAndGet();
                    refuse.await();
                    throw new JMSException("refused");
                },
                XAConnectionFactory.class));
        List<Throwable> errors = new CopyOnWriteArrayList<>();
        Runnable call = () -> errors.add(catchThrowable(() -> timeout.oneAtATime(factory::createXAConnection)));
        List<Thread> callers = Stream.generate(() -> new Thread(call)).limit(8).toList();

        callers.forEach(Thread::start);
        Await.until("the queue", () -> callers.stream().allMatch(one -> one.getState() == Thread.State.TIMED_WAITING));
        refuse.countDown();
        for (Thread caller : callers) {
            caller.join();
        }

        assertThat(errors).hasSize(8).allSatisfy(error -> assertThat(error).hasMessage("refused"));
        int shared = attempts.get();
        assertThat(shared).isLessThanOrEqualTo(2);
        call.run();
        assertThat(attempts).hasValue(shared + 1);
    }
}
