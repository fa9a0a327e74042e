import { PageHeader } from '../../kit/Layout';

export function Tasks() {
  return <PageHeader title="Tasks" />;
}
