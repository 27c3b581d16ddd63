import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;

/** Runs the cases concurrently, first with all servers and then while the leader is killed. */
public final class WithCurator {
    private static final BufferedReader INPUT =
            new BufferedReader(new InputStreamReader(System.in));

    public static void main(String[] arguments) throws Exception {
        run(arguments[0], false);
        run(arguments[0], true);
        // Threads of failed cases may still wait.
        System.exit(0);
    }

    private static void run(String hosts, boolean hasFailover) throws Exception {
        String root = hasFailover ? "/failover" : "/calm";
        Process holder = Holder.start(hosts, root);
        List<Stage> stages = new ArrayList<>();
        List<Future<?>> results = new ArrayList<>();
        for (Cases.Case item : Cases.ALL) {
            Stage stage = new Stage(hosts, root);
            stages.add(stage);
            results.add(Stage.spawn(() -> stage.play(item.check())));
        }
        for (Stage stage : stages) {
            stage.isReady.await(2 * Stage.TIMEOUT_SECONDS, TimeUnit.SECONDS);
        }
        holder.destroyForcibly().waitFor();
        if (hasFailover) {
            inject("kill the leader");
        }
        for (Stage stage : stages) {
            stage.hasFaultHappened.countDown();
        }
        if (hasFailover) {
            inject("restart");
        }
        String suffix = hasFailover ? ", while the leader is killed" : "";
        for (int index = 0; index < results.size(); index++) {
            report(Cases.ALL.get(index).name() + suffix, results.get(index));
        }
    }

    private static void inject(String fault) throws IOException {
        System.out.println("fault: " + fault);
        Stage.expect(INPUT.readLine(), "done");
    }

    private static void report(String name, Future<?> result) throws InterruptedException {
        String failure = null;
        try {
            result.get(2 * Stage.TIMEOUT_SECONDS, TimeUnit.SECONDS);
        } catch (ExecutionException | TimeoutException error) {
            error.printStackTrace();
            failure = error.toString();
        }
        var verdict = JsonNodeFactory.instance.objectNode();
        System.out.println(verdict.put("name", name).put("failure", failure));
    }
}
