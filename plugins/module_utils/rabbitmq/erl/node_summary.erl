%% Prints one line of JSON with the fields of `Node` and `Cluster` in health/rabbitmq.py. The object is empty if RabbitMQ is stopped.
%% Later versions have renamed the functions that list the members.
Nodes = fun(New, Old) ->
    apply(rabbit_nodes, case erlang:function_exported(rabbit_nodes, New, 0) of true -> New; false -> Old end, []) end,
Summary = fun() ->
    Queues = rabbit_amqqueue:list(),
    Quorum = [Queue || Queue <- Queues, amqqueue:get_type(Queue) =:= rabbit_quorum_queue],
    Replicas = fun(Queue) -> maps:get(nodes, amqqueue:get_type_state(Queue), []) end,
    Running = Nodes(list_running, all_running),
    IsAtRisk = fun(Members) -> 2 * (length(Members -- Running) + 1) >= length(Members) end,
    #{
    version => list_to_binary(rabbit_misc:version()),
    members => Nodes(list_members, all),
    running => Running,
    led => length(rabbit_amqqueue:list_local_leaders()),
    queues => length(Queues),
    replica_counts => [length(Replicas(Queue)) || Queue <- Quorum],
    at_risk => length([Queue || Queue <- Quorum, IsAtRisk(Replicas(Queue))]),
    stopped_replicas => length([Queue || Queue <- Quorum, lists:member(node(), Replicas(Queue)),
                                {Server, _} <- [amqqueue:get_pid(Queue)], whereis(Server) =:= undefined]),
    stalled => persistent_term:get(celery_platform_stalled, 0),
    memory => case vm_memory_monitor:get_memory_use(ratio) of Ratio when is_number(Ratio) -> Ratio; _ -> 1 end,
    alarms => lists:usort([Resource || {{resource_limit, Resource, _}, _} <- rabbit_alarm:get_alarms()])} end,
io:format("~s~n", [rabbit_json:encode(case rabbit:is_running() of true -> Summary(); false -> #{} end)]).
