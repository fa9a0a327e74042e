// The dialogs that few visits need. Only `loadDialogs` imports this file.

export * from '../views/cluster/AddNode';
export * from '../views/repositories/environment-dialogs';
export * from '../views/secrets/secret-dialogs';
export * from '../views/settings/NewToken';
export * from '../views/tasks/ScheduleTask';
