%% Prints one line of JSON: the version, the counts of members, running members, led queues and queues, and the resources with alarms.
%% `stalled` counts the due messages that the role's forwarding-watchdog.erl could not get forwarded.
%% The object is empty if RabbitMQ is stopped. Later versions have renamed the functions that list the members.
Nodes = fun(New, Old) ->
    length(apply(rabbit_nodes, case erlang:function_exported(rabbit_nodes, New, 0) of true -> New; false -> Old end, [])) end,
Summary = fun() -> #{
    version => list_to_binary(rabbit_misc:version()),
    members => Nodes(list_members, all),
    running => Nodes(list_running, all_running),
    led => length(rabbit_amqqueue:list_local_leaders()),
    queues => length(rabbit_amqqueue:list()),
    stalled => persistent_term:get(celery_platform_stalled, 0),
    alarms => lists:usort([Resource || {{resource_limit, Resource, _}, _} <- rabbit_alarm:get_alarms()])} end,
io:format("~s~n", [rabbit_json:encode(case rabbit:is_running() of true -> Summary(); false -> #{} end)]).
